package raftmsg

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// ConfState is the membership of a group. The fields mean the same as in raftpb.ConfState.
type ConfState struct {
	Voters, Learners             []uint64
	VotersOutgoing, LearnersNext []uint64
	AutoLeave                    bool
}

// ConfStateOf converts a membership of etcd-raft. The result shares its lists.
func ConfStateOf(c *raftpb.ConfState) ConfState {
	return ConfState{
		Voters: c.GetVoters(), Learners: c.GetLearners(),
		VotersOutgoing: c.GetVotersOutgoing(), LearnersNext: c.GetLearnersNext(), AutoLeave: c.GetAutoLeave(),
	}
}

// Raft returns a copy of c for etcd-raft.
func (c *ConfState) Raft() *raftpb.ConfState {
	return &raftpb.ConfState{
		Voters: slices.Clone(c.Voters), Learners: slices.Clone(c.Learners),
		VotersOutgoing: slices.Clone(c.VotersOutgoing), LearnersNext: slices.Clone(c.LearnersNext), AutoLeave: new(c.AutoLeave),
	}
}

// ConfChangeV2 is a membership change. The zero value leaves a joint configuration.
type ConfChangeV2 struct {
	Transition raftpb.ConfChangeTransition
	Changes    []ConfChangeSingle
	Context    []byte
}

// ConfChangeSingle is the part of a membership change that concerns one replica.
type ConfChangeSingle struct {
	Type   raftpb.ConfChangeType
	NodeID uint64
}

// Raft returns c for etcd-raft. Every number is set, so etcd-raft encodes the result as [ConfChangeV2.Marshal] does.
func (c *ConfChangeV2) Raft() *raftpb.ConfChangeV2 {
	out := &raftpb.ConfChangeV2{Transition: new(c.Transition), Context: c.Context}
	for _, single := range c.Changes {
		out.Changes = append(out.Changes, &raftpb.ConfChangeSingle{Type: new(single.Type), NodeId: new(single.NodeID)})
	}
	return out
}
