package shard

import (
	"go.etcd.io/raft/v3"

	"github.com/miruvor/miruvor/internal/ident"
)

// ReadPoint is what a leader must have confirmed before it serves the reads that arrived earlier (R12a).
//
// It stands for a ReadIndex round, but its store confirms it outside Raft, together with the read points
// of other shards. A later leader needs the votes of a majority, and a replica's term never falls.
// So if a majority is still in the read point's term, no later leader existed when the read point was taken.
//
// Confirming a read point changes no replica: no group wakes, no timer is reset, and no lease starts.
type ReadPoint struct {
	Term uint64
	// Index was committed when the read point was taken. The reads wait until it is applied.
	Index uint64
	// Voters include the leader. A majority of them must be in Term. Do not change the list.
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

// Supports reports whether the replica is the voter that a read point names, and is in the read point's term.
func (r *Replica) Supports(generation uint32, voter ident.PeerID, term uint64) bool {
	return !r.retired && generation == r.generation && voter == r.id && term == r.Term()
}

// Upholds reports whether the replica still leads in the term of its read point.
func (r *Replica) Upholds(p *ReadPoint) bool { return r.leaderTerm == p.Term }

// HasApplied reports whether the replica has applied the read point's index, so that any read of the engine sees it.
func (r *Replica) HasApplied(p *ReadPoint) bool { return r.applied >= p.Index }
