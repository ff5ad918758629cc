package shard

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/fsm"
)

// Apply is a run of committed entries on its way from a replica to its machine and back.
type Apply struct {
	fsm.Run
	Replica *Replica
	reply   []raftpb.Message // to the replica, once the run is applied
}

// Extend appends the next run of the replica, and reports whether it could. Runs with proposals
// and boundary entries stay apart, and the result is no larger than Config.RunBytes.
func (a *Apply) Extend(next *Apply) bool {
	if len(a.Bound)+len(next.Bound) > 0 || a.Boundary() || next.Boundary() || a.Bytes()+next.Bytes() > a.Replica.config.RunBytes {
		return false
	}
	a.Entries = append(a.Entries, next.Entries...) // bind has clipped the slice, so the log is not written to
	return true
}

// Abandon fails the proposals of a run that this process will not apply. The entries are
// committed, so they still take effect.
func (a *Apply) Abandon() {
	for _, b := range a.Bound {
		for _, p := range b.Proposals {
			p.Fail(a.Replica.lost())
		}
	}
}

// AbandonRest fails the proposals after the replica's removal. Applied calls it; a caller that
// drops an applied run must do so itself.
func (a *Apply) AbandonRest() {
	for _, b := range a.Beyond {
		for _, p := range b.Proposals {
			p.Fail(a.Replica.lost())
		}
	}
	a.Beyond = nil
}

// Applicable returns the index up to which the replica has handed out runs, or applied a snapshot.
func (r *Replica) Applicable() uint64 { return max(r.applicable, r.applied) }
