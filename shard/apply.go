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
	reply   []*raftpb.Message // messages for the replica, to be delivered once the entries are applied
}

// Extend appends next.Entries to a.Entries, so that they are applied together. It does nothing and returns false in
// these cases:
//   - A proposal waits for the result of one of the entries.
//   - One of the entries must be applied alone (see fsm.Run.Boundary).
//   - The entries together would exceed Config.RunBytes.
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

// AbandonRest fails the proposals in a.Beyond. This replica will never apply their entries, because an earlier entry
// removes it from the shard.
//
// Replica.Applied normally fails these proposals. A caller that applies a.Entries but skips Replica.Applied must call
// AbandonRest instead.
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
