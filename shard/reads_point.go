package shard

import (
	"go.etcd.io/raft/v3"

	"github.com/miruvor/miruvor/internal/ident"
)

// ReadPoint is an alternative to a ReadIndex round (R12a). It holds a leader's term and commit index at one moment.
// The store then asks the voters to confirm the term, outside Raft and for many shards at once. Once a majority has
// confirmed, the leader may serve the reads that arrived before that moment.
//
// These reads are linearizable. Electing another leader moves a majority to a higher term, and terms never fall. So
// the confirmations prove that no newer leader existed when the ReadPoint was taken.
//
// A confirmation has no side effects: no group wakes, no timer is reset, and no lease starts.
type ReadPoint struct {
	Term uint64
	// Index is the leader's commit index when the ReadPoint was created. A read that uses this ReadPoint waits until
	// that index is applied.
	Index uint64
	// Voters lists the voters, including the leader. A majority of them must confirm the leader's term before a read
	// may use this ReadPoint. Do not change the list.
	Voters []uint64
}

// ReadPoint returns the leader's current term and commit index. Before serving reads at that index, the caller must
// have a majority confirm the term.
//
// It reports false on a follower, during a membership change, and until the leader has committed an entry of its term
// (P-17).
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

// Supports reports whether this voter is still in the given term. A leader needs this confirmation from a majority
// before it serves reads. The result is false if the generation or replica ID does not match, or if the replica no
// longer takes part in Raft.
func (r *Replica) Supports(generation uint32, voter ident.PeerID, term uint64) bool {
	return !r.retired && generation == r.generation && voter == r.id && term == r.Term()
}

// Upholds reports whether the replica is still the leader of the term p.Term.
func (r *Replica) Upholds(p *ReadPoint) bool { return r.leaderTerm == p.Term }

// HasApplied reports whether the replica has applied its log up to p.Index. If so, a read of the engine sees all
// writes up to that index.
func (r *Replica) HasApplied(p *ReadPoint) bool { return r.applied >= p.Index }
