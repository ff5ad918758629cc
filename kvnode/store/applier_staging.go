package store

import (
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/store/staging"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// stagedWeight is the [engine.Weight] from which a machine's writes are committed in parts (R102). Staging reads and
// copies each former value, so this is high enough that no series of plain puts needs it: fsm.FullWeight and one value.
var stagedWeight = threshold.Size{Normal: 11 << 20, Tiny: 8 << 10}

const (
	// A staged commit looks every flushPollInterval whether the engine has caught up. It goes on after maxFlushPolls, so
	// that other writers cannot starve it.
	flushPollInterval = 2 * time.Millisecond
	maxFlushPolls     = 250
)

// FlushEarly commits a state machine's buffered writes while it is still applying entries, because the buffer has
// grown large. It implements fsm.Flusher.
func (a *applier) FlushEarly(m *fsm.Machine) error {
	h, commit := a.progress[a.pauses.depth].applying(), a.commitWhole
	// An older release could not roll back, and may still replace this one below that level.
	if m.Weight() >= stagedWeight.Get() && h.level.load() >= level.StagedCommits {
		commit = a.commitStaged
	}
	if err := commit(m); err != nil {
		return err
	}
	a.committed(h)
	return a.PauseIfDue()
}

func (a *applier) commitWhole(m *fsm.Machine) error {
	a.step.Advance()
	if err := a.flush(m); err != nil {
		return err
	}
	return a.commitBatch()
}

func (a *applier) commitStaged(m *fsm.Machine) error {
	host := &stagingHost{applier: a}
	host.batch = staging.Begin(a.store.config.Engine, a.batch, host)
	if err := a.flushTo(m, host.batch); err != nil {
		return err
	}
	if err := host.batch.Finish(); err != nil {
		return err
	}
	a.unsynced.trackAll()
	if err := a.commitBatch(); err != nil {
		return err
	}
	host.batch.Reveal()
	return nil
}

// stagingHost lets other shards pass a staged commit after each of its parts.
type stagingHost struct {
	applier *applier
	batch   *staging.Batch
}

// CommitPart implements staging.Host.
func (h *stagingHost) CommitPart() error {
	a := h.applier
	if err := a.commitBatch(); err != nil {
		return err
	}
	for polls := 0; ; polls++ {
		if err := a.Pause(); err != nil || polls == maxFlushPolls || !h.batch.Outruns() {
			return err
		}
		time.Sleep(flushPollInterval) // poll, because the engine does not signal the end of a flush
	}
}

// rollBackStaged undoes the staged commits that the end of the previous boot has interrupted. A replica that stays half
// written is suspended, like one that differs from the others.
func (s *Store) rollBackStaged(rows []*localpb.Replica) error {
	unfinished, err := staging.RollBack(s.config.Engine)
	if err != nil || len(unfinished) == 0 {
		return err
	}
	b := s.config.Engine.NewBatch()
	defer b.Release()
	for _, u := range unfinished {
		var id ident.ShardID // The space may also be the track of a split.
		if i := slices.IndexFunc(rows, func(row *localpb.Replica) bool { return engine.Space(row.Space) == u.Space }); i >= 0 {
			id = ident.ShardID(rows[i].Shard.Id)
		}
		switch {
		case u.Damage == nil:
			s.log.Info("undid a large commit that the end of the previous boot had interrupted", "shard", id, "space", u.Space)
		case id == 0:
			return fmt.Errorf("%w: %w", engine.ErrUnusable, u.Damage)
		default:
			localspace.PutSuspension(b, id, &localpb.Suspension{Space: uint32(u.Space), Reason: u.Damage.Error(), Rebuild: true})
			staging.Forget(b, u.Space)
		}
	}
	return s.config.Engine.Commit(b, false) // If a power failure loses this, the next start finds the same marks.
}
