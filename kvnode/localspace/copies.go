package localspace

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// Copy is the data of one shard in a store's database.
type Copy struct {
	// State holds the generation and log position that the data has reached. Package "coverage" uses it to decide
	// whether the data may be deleted.
	State *metapb.CopyState
	Space engine.Space
	Bytes uint64
	// Kept says that this is a kept copy.
	Kept bool
	// Ended says that the shard has split, and so takes no more writes.
	Ended bool
}

// Name is the name by which an administrator selects the copy.
func (c Copy) Name() string { return KeptName(c.State.GetShard(), c.Space) }

// Inventory lists all shard data in a database, without writing anything. The replicas' data comes first. It is
// followed by the kept copies. The database must not be in use by a running store.
func Inventory(e engine.Engine) ([]Copy, error) {
	view, err := e.View(engine.Local)
	if err != nil {
		return nil, fmt.Errorf("open the local space: %w", err)
	}
	l := &Records{engine: e, view: view}
	defer l.Close()
	rows, err := l.Replicas()
	if err != nil {
		return nil, fmt.Errorf("read the catalogue: %w", err)
	}
	var all []Copy
	for _, row := range rows {
		if row.Space == 0 {
			continue
		}
		c, err := l.DescribeCopy(row)
		if err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	kept, err := l.Kept()
	for _, r := range kept {
		if space := engine.Space(r.Space); slices.Contains(e.Spaces(), space) {
			all = append(all, Copy{State: r.State, Space: space, Bytes: r.Bytes, Kept: true})
		}
	}
	return all, err
}

// DescribeCopy returns the size of a replica's data, and the generation and log position that the data has reached.
func (l *Records) DescribeCopy(row *localpb.Replica) (Copy, error) {
	view, err := l.engine.View(engine.Space(row.Space))
	if err != nil {
		return Copy{}, fmt.Errorf("open the space of shard %d: %w", row.Shard.Id, err)
	}
	defer view.Release()
	c := Copy{Space: view.Space(), Bytes: view.Size().HeldBytes}
	state, conf, err := fsm.Load(view)
	if errors.Is(err, engine.ErrDamaged) {
		c.State = &metapb.CopyState{Shard: row.Shard.Id, Generation: cmp.Or(row.Seal.GetGeneration(), row.Shard.Generation), Unreadable: true}
		return c, nil
	}
	if err != nil {
		return Copy{}, fmt.Errorf("shard %d: %w", row.Shard.Id, err)
	}
	last := state.Applied
	if conf.End != nil { // If the shard has split, use the position of the split. Later entries have no effect.
		c.Ended, last = true, conf.End.At
	}
	// A sole voter sends no heartbeats, so its store records nothing.
	settles := state.MajoritySync != command.MajorityOff && len(conf.Voters) > 1
	acknowledged, err := l.acknowledgedIndex(row, &state, settles)
	c.State = &metapb.CopyState{
		Shard: row.Shard.Id, Generation: state.Generation, Index: last.Index, Term: last.Term,
		Acknowledged: min(acknowledged, last.Index), Base: row.Shard.Formation.BaseOf(state.Generation), Empty: state.Sequence == 0,
		Settles: settles,
	}
	return c, err
}

// acknowledgedIndex returns the log index up to which writes may have been acknowledged to clients (R64). Normally
// that is the last index which heartbeats have announced. In two cases it is the applied index, which errs toward
// keeping the copy:
//   - The store has led, and answered without waiting for a majority's syncs.
//   - The shard is below the floor, where leaders may have announced nothing.
func (l *Records) acknowledgedIndex(row *localpb.Replica, state *fsm.State, settles bool) (uint64, error) {
	followed := state.LastLeader.Term == state.Applied.Term && state.LastLeader.Leader.Store() != ident.PeerID(row.Peer).Store()
	if (!followed && !settles) || state.Level < level.Oldest {
		return state.Applied.Index, nil
	}
	record := &localpb.Acknowledged{}
	if _, err := l.read(numberedKey(acknowledgedPrefix, row.Shard.Id), record); err != nil || record.Generation != state.Generation {
		return 0, err
	}
	return record.Index, nil
}

// KeptName names a kept replica. The name is unique in its database, because space numbers are never reused.
func KeptName(shard uint64, space engine.Space) string {
	return fmt.Sprintf("shard-%d.%d", shard, space)
}

// PutKept marks a space as a kept copy (R63).
func PutKept(b engine.Batch, r *localpb.Kept) {
	r.Format = Format
	put(b, numberedKey(keptPrefix, uint64(r.Space)), r)
}

// DropKept deletes the record that marks a space as a kept copy.
func DropKept(b engine.Batch, space engine.Space) {
	b.Delete(engine.Local, numberedKey(keptPrefix, uint64(space)))
}

// Kept reads the records of the store's kept copies, sorted by space number.
func (l *Records) Kept() (all []*localpb.Kept, err error) {
	err = l.each(keptPrefix, func(_ uint64, value []byte) error {
		r := &localpb.Kept{}
		all = append(all, r)
		return parse(value, r)
	})
	return all, err
}
