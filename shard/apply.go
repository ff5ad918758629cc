package shard

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/fsm"
)

// Apply is a batch of consecutive committed entries, also called a run. A replica hands it to its state machine, and
// gets it back once the entries are applied.
type Apply struct {
	fsm.Run
	Replica *Replica
	reply   []raftpb.Message // messages for the replica, to be delivered once the entries are applied
}

// Extend appends the entries of next to a, so that they are applied together. It does nothing and returns false in
// these cases:
//   - A proposal waits for an entry of either Apply.
//   - Either Apply holds an entry that must be applied alone (see fsm.Run.Boundary).
//   - The joined entries would exceed Config.RunBytes.
func (a *Apply) Extend(next *Apply) bool {
	if len(a.Bound)+len(next.Bound) > 0 || a.Boundary() || next.Boundary() || a.Bytes()+next.Bytes() > a.Replica.config.RunBytes {
		return false
	}
	// a.Entries may share memory with the log. This append still cannot overwrite the log, because the method "bind"
	// has clipped the slice's capacity.
	a.Entries = append(a.Entries, next.Entries...)
	return true
}

// Abandon is called for committed entries that this process will not apply. It answers their proposals with an
// "outcome unknown" error rather than a refusal, because committed entries still take effect.
func (a *Apply) Abandon() {
	for _, b := range a.Bound {
		for _, p := range b.Proposals {
			p.Fail(a.Replica.lost())
		}
	}
}

// AbandonRest fails the proposals in a.Beyond. Their entries follow the entry that removes this replica from the
// shard, so the replica will never apply them.
//
// After applying a's entries, the caller must call either Replica.Applied or AbandonRest. Replica.Applied includes
// this step.
func (a *Apply) AbandonRest() {
	for _, b := range a.Beyond {
		for _, p := range b.Proposals {
			p.Fail(a.Replica.lost())
		}
	}
	a.Beyond = nil
}

// Applicable returns the highest log index that the replica has passed to its state machine, as an entry or within a
// snapshot. The state machine may not have applied it yet.
func (r *Replica) Applicable() uint64 { return max(r.applicable, r.applied) }
