package shard

import (
	"go.etcd.io/raft/v3"

	"github.com/miruvor/miruvor/shard/raftmsg"
)

// raftNode is etcd-raft's RawNode, with the plain values of package raftmsg in the methods that a [Replica] uses most.
type raftNode struct{ *raft.RawNode }

// basicStatus is raft.BasicStatus without pointers.
type basicStatus struct {
	raftmsg.HardState
	raft.SoftState
	Applied, LeadTransferee uint64
}

// BasicStatus returns Raft's current state, which may be ahead of the last Ready.
func (n raftNode) BasicStatus() basicStatus {
	s := n.RawNode.BasicStatus()
	return basicStatus{
		HardState: raftmsg.HardState{Term: s.GetTerm(), Vote: s.GetVote(), Commit: s.GetCommit()},
		SoftState: s.SoftState, Applied: s.Applied, LeadTransferee: s.LeadTransferee,
	}
}

// stepPeer passes Raft a message from another replica. It ignores the error, because RawNode refuses only stale
// messages, and Raft resends anything that is still needed.
func (n raftNode) stepPeer(m *raftmsg.Message) { _ = n.Step(m.Raft()) }
