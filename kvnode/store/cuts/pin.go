package cuts

import (
	"errors"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// Pin is a fixed view of one shard, from which a backup or a client reads. The goroutines that serve reads may call the
// methods of a Pin.
//
// A Pin does not depend on its replica. It stays readable after the replica has stopped leading, has moved or has
// split (B4). A Pin lives only in memory, so a restart leaves nothing to clean up.
type Pin struct {
	cut   uint64
	shard ident.ShardID
	row   *metapb.Shard // the shard's record, from the replica that took the pin
	space engine.Space
	view  engine.FixedView
	// These are the shard's applied index, time and history of changes in the pin.
	index, timeMs uint64
	history       fsm.History
	gates         command.Gates
	version       uint64
	// untilMs is when this pin expires, on the store's monotonic clock. Each use extends it. Only the worker
	// accesses the field.
	untilMs uint64
}

// Take takes a pin of a shard's state machine. It must run on the applier between two batches, when the
// machine's state and locks match what the engine has stored.
func Take(e engine.Engine, m *fsm.Machine, needsHistory bool) (*Pin, error) {
	switch history := m.History(); {
	case m.Stopped() != nil:
		return nil, m.Stopped()
	// Fail if a transaction is open here. Another shard may already have committed it, and the backup would then
	// contain only some of the transaction's writes.
	case m.Txns().Locked():
		return nil, errors.New("a transaction is open")
	case needsHistory && !history.IsHeld(m.State().Time):
		return nil, errors.New("it does not hold its history yet")
	}
	return newPin(e, m)
}

// TakeFunc takes a pin, as Take does.
type TakeFunc func(engine.Engine, *fsm.Machine) (*Pin, error)

var errConflict = errors.New("the ranges are not ready for a pin")

// takeRanges is Take for a client's snapshot, which only the locks in its ranges concern (B27).
//
// The state must be of the leader's term. One of an earlier term may lack the locks and the time that clients have seen,
// and one of a later term may be lost (R12b).
//
// No key may be due by beganMs and alive by the shard's time. A write that waited in the log beyond its expiry is such a key (R34).
func takeRanges(keys ranges, term, beganMs uint64) TakeFunc {
	return func(e engine.Engine, m *fsm.Machine) (*Pin, error) {
		state := m.State()
		isLocked := func(r *kvpb.SnapshotRange) bool {
			return len(m.Txns().BlockingRange(r.Start, r.End, state.Time, nil)) > 0 || state.Freezes.Overlapping(r.Start, r.End, 0).ID != 0
		}
		switch {
		case m.Stopped() != nil:
			return nil, m.Stopped()
		case state.Applied.Term != term:
			return nil, errConflict
		case state.Time < beganMs && m.NextDue() <= beganMs:
			return nil, errConflict
		case slices.ContainsFunc(keys, isLocked):
			return nil, errConflict
		}
		return newPin(e, m)
	}
}

func newPin(e engine.Engine, m *fsm.Machine) (*Pin, error) {
	if m.Configuration().End != nil { // Its children may have newer values.
		return nil, errors.New("the shard has split")
	}
	view, err := e.FixedView(m.Space())
	if err != nil {
		return nil, err
	}
	state := m.State()
	return &Pin{
		space: m.Space(), view: view,
		index: state.Applied.Index, timeMs: state.Time, version: state.Version(), history: m.History(), gates: state.Gates,
	}, nil
}

// ownGates leaves out a gate that the shard has inherited in a split, if the keys went to the other child.
func (p *Pin) ownGates() (own []*kvpb.Gate) {
	for g := range p.gates.All() {
		m, hashes := write.GateMessage(g), p.row.GetRange()
		if hash := uint32(partition.Of(m.Prefix)); hashes == nil || !keyspace.InOneShard(m.Prefix) || (hashes.First <= hash && hash <= hashes.Last) {
			own = append(own, m)
		}
	}
	return own
}

// FixedView is the shard's data. Its keys, or those in the ranges of a client's snapshot, are not locked.
func (p *Pin) FixedView() engine.FixedView { return p.view }

// Space is the space of the engine that the pin was taken of.
func (p *Pin) Space() engine.Space { return p.space }

// TimeMs is the timestamp of the last log entry that the pin includes. All reads of the pin use this time,
// so they agree on which keys have expired.
func (p *Pin) TimeMs() uint64 { return p.timeMs }

func (p *Pin) position(version uint64) *kvpb.FeedPosition {
	return p.history.Ancestry.Position(p.row.Generation, version)
}

// ReadChanged returns a page of the records that were written since an earlier backup (B9). "after" is the earlier
// backup's position in the shard's history of changes. ReadChanged fails if the history cannot be continued from that
// position (F5). The callback reports whether a record of the given size still fits in the page.
func (p *Pin) ReadChanged(after *kvpb.CutPosition, room func(bytes int) bool) (*kvpb.ScanPageResponse, error) {
	from, hashes := after.GetPosition(), after.GetRange()
	switch own := p.row.GetRange(); {
	case from == nil || hashes == nil || hashes.First > hashes.Last || (own != nil && (hashes.First < own.First || hashes.Last > own.Last)):
		// The requested range of key hashes must lie within this shard's range. After a split, the change history
		// inherited from the parent shard also lists keys that now belong to other shards. Those keys are absent
		// here, so they would wrongly be reported as deleted (S21).
		return nil, kvpb.Errorf(kvpb.Reason_REASON_INVALID_ARGUMENT, "the position is missing, or its hashes are not those of one shard in the cut")
	case from.Generation < p.row.GetFormation().NewestLoss():
		return nil, p.changesGone("was recovered, and may have lost writes that the backup has")
	}
	kinship := p.history.Ancestry.Kinship(from)
	if kinship == fsm.Foreign || from.Generation > p.row.Generation || from.Version > p.version {
		return nil, p.changesGone("lacks writes that the backup has, so it has been rolled back")
	}
	q := fsm.PageQuery{
		After: from.Version, Generation: p.row.Generation,
		Hashes: partition.Range{First: partition.Hash(hashes.First), Last: partition.Hash(hashes.Last)},
	}
	page, err := fsm.Pinned{View: p.view, History: p.history, TimeMs: p.timeMs}.ReadChanged(q, room)
	if errors.Is(err, fsm.ErrHistoryGone) || kinship == fsm.Forgotten {
		return nil, p.changesGone("no longer has all changes since the last delta: there were too many, or it was too long ago")
	}
	return page, err
}

// changesGone returns a HISTORY_GONE error. The argument completes a sentence that begins with "shard N".
// Backups store it as the reason for a new chain, so some of its words are part of their format (lineage.SaysLoss).
func (p *Pin) changesGone(why string) error {
	return kvpb.Errorf(kvpb.Reason_REASON_HISTORY_GONE, "shard %v %s", p.shard, why)
}
