package shard

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// Fitness decides whether a replica and its followers are fit to lead (R72). It looks at their known problems, called
// conditions. An example is a store that is stopping.
//
// An unfit replica transfers its leadership, and neither campaigns nor accepts a transfer. If the group stays
// leaderless, the replica campaigns anyway, because a poor leader is better than none.
//
// Conditions are reported in two ways:
//   - Problems of a whole store travel in that store's heartbeats.
//   - Problems of one replica travel as flag bits, called hints, in Raft's appends, heartbeats and their responses.
//     The bits occupy the otherwise unused Vote field. Releases up to 0.5 neither send nor read them.
type Fitness struct {
	replica         *Replica
	own             fitness.Conditions
	leaderlessTicks int
	// followers holds the problems, such as being frozen, that each follower has reported to this leader.
	followers map[ident.PeerID]fitness.Conditions
	// waitTicks is how much longer this follower should wait before it replaces its data with a good copy. The leader
	// asks for this delay while it brings another member up to date (hintWait).
	waitTicks int
}

// Hints are flag bits with which a leader and its followers tell each other about their state. They travel in the
// Vote field of Raft messages, and their values are part of the protocol between stores.
const (
	hintDeclines = 1 << iota // the follower would ignore a leader transfer
	hintFrozen               // the follower is frozen, and applies no entries
	// hintWait asks the follower to put off replacing its data with a good copy. The leader is bringing another
	// member up to date, and replicas are rebuilt one at a time (R73).
	hintWait
	hintLease // hintLease tells a follower that the leader may be serving reads under a lease (R81).
)

// Fitness returns the part of the replica that decides who should lead.
func (r *Replica) Fitness() *Fitness { return &r.fitness }

// Set tells the replica which problems currently make it less fit to lead. If they include fitness.Stopping, the
// replica refuses new writes, completes its pending writes and transfers its leadership. It also transfers any
// leadership that it wins later.
func (f *Fitness) Set(own fitness.Conditions) {
	f.own = own
	f.replica.departure.begun = own.Has(fitness.Stopping)
	f.replica.maybeTransfer()
}

func (f *Fitness) declines() bool { return f.own.Blocks(fitness.KeepLeading) }

// tick begins a leader transfer if the replica is unfit to lead. It tries at each tick until a transfer has begun.
// One try is not enough: Raft marks all followers as inactive once per election timeout, so for a moment there may be
// no target.
func (f *Fitness) tick() {
	r := f.replica
	f.waitTicks = max(f.waitTicks-1, 0)
	f.leaderlessTicks++
	if r.leader != 0 || !f.declines() {
		f.leaderlessTicks = 0
	}
	if !f.declines() || r.leaderTerm == 0 || r.departure.transferring() {
		return
	}
	if to := r.chooseTransferee(); to != 0 {
		_ = r.Transfer(to, r.conf.Index)
	}
}

// mustNotCampaign reports whether the replica must not ask for pre-votes, because it is unfit to lead. Even an unfit
// replica may campaign once the group has had no leader for too long.
func (f *Fitness) mustNotCampaign() bool {
	return f.declines() && f.leaderlessTicks < leaderlessTimeouts*f.replica.config.ElectionTicks
}

// of returns the known problems of a follower and of its store.
func (f *Fitness) of(follower ident.PeerID) fitness.Conditions {
	c := f.followers[follower]
	if ofStore := f.replica.config.StoreConditions; ofStore != nil {
		c |= ofStore(follower.Store())
	}
	return c
}

// NeedsFrozenVoter reports whether a frozen voter keeps writes from being synced on a majority of disks. A frozen
// voter syncs nothing until its data is rebuilt. If the result is true, no new write can settle until then (R73).
func (f *Fitness) NeedsFrozenVoter() bool {
	r := f.replica
	if len(f.followers) == 0 {
		return false
	}
	syncing, frozen := 1, 0
	r.node.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		peer := ident.PeerID(id)
		if peer == r.id || !r.conf.Votes(peer) {
			return
		}
		switch c := f.of(peer) | fitness.Lagging.If(p.State != tracker.StateReplicate || r.catchUps.of(id) != nil); {
		case !c.Blocks(fitness.Sync):
			syncing++
		case c.Obstacle(fitness.Sync) == fitness.Frozen:
			frozen++
		}
	})
	majority := len(r.conf.Voters)/2 + 1
	return syncing < majority && syncing+frozen >= majority
}

// RebuildShouldWait reports whether this replica should put off its rebuild, which replaces its data with a good
// copy. A group rebuilds only one replica at a time (R73). The leader therefore asks for this delay while another
// member is catching up or receiving a snapshot.
func (f *Fitness) RebuildShouldWait() bool { return f.waitTicks > 0 }

func isFromLeader(m *raftmsg.Message) bool {
	return m.Type == raftpb.MsgApp || m.Type == raftpb.MsgHeartbeat
}

func (f *Fitness) send(m *raftmsg.Message) {
	switch to := ident.PeerID(m.To); {
	case isResponseToLeader(m) && f.own.Has(fitness.Frozen):
		m.Vote = hintDeclines | hintFrozen
	case isResponseToLeader(m) && f.declines():
		m.Vote = hintDeclines
	case isFromLeader(m) && f.followers[to] != 0 && f.replica.catchUps.FeedsOtherThan(to):
		m.Vote |= hintWait
	}
}

func (f *Fitness) receive(m *raftmsg.Message) {
	switch from := ident.PeerID(m.From); {
	case isFromLeader(m) && m.Vote&hintWait != 0:
		f.waitTicks = f.replica.config.ElectionTicks
	case !isResponseToLeader(m) || f.replica.leaderTerm == 0:
	case m.Vote&hintDeclines == 0:
		delete(f.followers, from)
	default:
		if f.followers == nil {
			f.followers = map[ident.PeerID]fitness.Conditions{}
		}
		f.followers[from] = fitness.Declines | fitness.Frozen.If(m.Vote&hintFrozen != 0)
	}
}
