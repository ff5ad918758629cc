package shard

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/fsm"
)

// Apply is a run (a consecutive series) of committed entries. A replica hands the run to its state machine, and gets
// the run back once it is applied.
type Apply struct {
	fsm.Run
	Replica *Replica
	reply   []raftpb.Message // messages for the replica, to be delivered once the entries are applied
}

// Extend appends the replica's next run of entries to a, and reports whether it could. It cannot if either run has
// waiting proposals or a boundary entry (see fsm.Run.Boundary), or if the result would exceed Config.RunBytes.
func (a *Apply) Extend(next *Apply) bool {
	if len(a.Bound)+len(next.Bound) > 0 || a.Boundary() || next.Boundary() || a.Bytes()+next.Bytes() > a.Replica.config.RunBytes {
		return false
	}
	// The method bind has clipped the slice's capacity, so this append cannot overwrite entries of the log.
	a.Entries = append(a.Entries, next.Entries...)
	return true
}

// Abandon fails the proposals of entries that this process will not apply. The entries are committed, so they still
// take effect.
func (a *Apply) Abandon() {
	for _, b := range a.Bound {
		for _, p := range b.Proposals {
			p.Fail(a.Replica.lost())
		}
	}
}

// AbandonRest fails the proposals whose entries follow the entry that removed this replica. Replica.Applied calls it.
// A caller that drops an applied run without calling Applied must call AbandonRest itself.
func (a *Apply) AbandonRest() {
	for _, b := range a.Beyond {
		for _, p := range b.Proposals {
			p.Fail(a.Replica.lost())
		}
	}
	a.Beyond = nil
}

// Applicable returns the index up to which the replica has handed entries to its state machine, or applied a
// snapshot.
func (r *Replica) Applicable() uint64 { return max(r.applicable, r.applied) }
