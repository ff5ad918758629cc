package shard

import (
	"go.etcd.io/raft/v3"

	"github.com/miruvor/miruvor/internal/ident"
)

// ReadPoint holds a leader's term and commit index at one moment. Once a majority has confirmed the term, the leader
// may serve the reads that arrived before that moment (R12a).
//
// A read point replaces a ReadIndex round. The store confirms it outside Raft, together with the read points of other
// shards. A later leader needs the votes of a majority, and a replica's term never falls. So if a majority is still
// in the read point's term, no later leader existed when the read point was taken.
//
// Confirming a read point changes no replica: no group wakes, no timer is reset, and no lease starts.
type ReadPoint struct {
	Term uint64
	// Index is the commit index at which the read point was taken. The reads wait until that index is applied.
	Index uint64
	// Voters lists the voters, including the leader. A majority of them must still be in the read point's term. Do
	// not change the list.
	Voters []uint64
}

// ReadPoint returns the replica's present term and commit index. There is no read point before the replica has
// committed an entry of its term (P-17), or while the members change.
func (r *Replica) ReadPoint() (ReadPoint, bool) {
	if r.leaderTerm == 0 || r.changing() || r.conf.Joint() || !r.conf.Votes(r.id) {
		return ReadPoint{}, false
	}
	basic := r.node.BasicStatus()
	if basic.RaftState != raft.StateLeader || basic.Term != r.leaderTerm || !r.hasCommittedInTerm() {
		return ReadPoint{}, false
	}
	return ReadPoint{Term: basic.Term, Index: basic.Commit, Voters: r.conf.Voters}, true
}

// Supports reports whether the replica can confirm a leader's ReadPoint. It can if it has the given generation,
// replica ID and term, and Retire has not been called.
func (r *Replica) Supports(generation uint32, voter ident.PeerID, term uint64) bool {
	return !r.retired && generation == r.generation && voter == r.id && term == r.Term()
}

// Upholds reports whether the replica still leads in the term of its read point.
func (r *Replica) Upholds(p *ReadPoint) bool { return r.leaderTerm == p.Term }

// HasApplied reports whether the replica has applied the read point's index, so that any read of the engine sees it.
func (r *Replica) HasApplied(p *ReadPoint) bool { return r.applied >= p.Index }
