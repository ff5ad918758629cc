package sim

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Each of these scenes breaks one condition of an early commit (R95). It gives an entry to a follower, and then lets
// the others replace that entry or read past it. Random faults almost never do that.

// onlyBetween cuts all links but those between two stores, of which only the first may campaign. It passes their
// other messages unless drops, which may be nil, says otherwise.
func (s *scene) onlyBetween(candidate, voter *node, drops func(e *transport.Envelope) bool) {
	s.dropIf(func(l link, e *transport.Envelope) bool {
		between := l == link{candidate.id, voter.id} || (l == link{voter.id, candidate.id} && !isCampaign(e))
		return !between || (drops != nil && drops(e))
	})
}

func isAppend(e *transport.Envelope) bool { return e.Message.Type == raftpb.MsgApp }

// feedOnly has the leader send writes to one follower alone, and gives that follower time to apply them.
// The responses do not reach the leader.
func (s *scene) feedOnly(follower *node, writes ...*operation) {
	accepted := false
	last := s.leader.reportOf(targetShard).GetCommit()
	s.dropIf(func(l link, e *transport.Envelope) bool {
		m := &e.Message
		accepted = accepted || (l.from == follower.id && m.Type == raftpb.MsgAppResp && !m.Reject && m.Index > last)
		return e.Shard == targetShard && l != link{s.leader.id, follower.id}
	})
	for _, o := range writes {
		s.send(s.leader, o)
	}
	s.await("the follower accepts the entry", func() bool { return accepted })
	s.advance(2 * tick)
}

// earlyCommitFromADisk moves only the leader's log to disk, so the shard still waits for a majority. That leader
// sends an entry before it syncs it (R31), loses it in a power failure, and keeps its ID.
func earlyCommitFromADisk(s *scene) {
	s.durability.enabled = true
	s.setDurability("raft.log", "disk")
	leader := s.leader
	s.awaitReported("the leader has the plan", func() bool { return leader.store.Durability.Report().Revision == s.durability.plan.Revision })
	s.dropIf(func(l link, e *transport.Envelope) bool { return l.from != leader.id && isCampaign(e) })
	leader.stopNow(false)
	leader.start()
	s.awaitLeading(leader)
	s.write(newClient(s.World, 1000), &operation{key: sceneKey})
	s.awaitAllSynced()
	s.expect("the leader's log is on disk, and the shard is steady", leader.logOnDisk && s.isSteady(targetShard))

	s.holdLoops(logSyncLoop, leader)
	s.feedOnly(s.followers[0], &operation{kind: put, key: sceneKey})
	leader.crash()
	leader.engine = leader.engine.MachineCrash(0)
	leader.osBoot++
	if err := segment.CutPower(leader.dir, func(int) int { return 0 }); err != nil {
		s.fail("cut the power: %v", err)
	}
	s.onlyBetween(s.followers[1], leader, nil)
	leader.start()
	s.awaitLeading(s.followers[1])
	s.advance(5 * tick)
	s.network.heal()
	s.finishChange()
}

// earlyCommitOfAnOlderTerm plays figure 8 of the paper on Raft. A leader in its second term sends a follower an entry
// of its first, which a rival with an entry of the term in between can still replace.
func earlyCommitOfAnOlderTerm(s *scene) {
	first, rival, voter := s.leader, s.followers[0], s.followers[1]
	s.dropIf(func(_ link, e *transport.Envelope) bool { return isAppend(e) })
	old := s.send(first, &operation{kind: put, key: sceneKey, padding: 300 << 10}) // so large that it travels alone
	s.advance(tick)
	oldTerm := s.termOf(first)

	s.onlyBetween(rival, voter, isAppend)
	s.awaitLeading(rival)
	s.advance(tick)

	accepted := false
	s.onlyBetween(first, voter, func(e *transport.Envelope) bool {
		entries := e.Message.Entries
		if len(entries) == 0 {
			return false
		}
		// The first probe must arrive, so that the voter rejects it and asks for the older entry.
		isOld := entries[len(entries)-1].GetTerm() == oldTerm
		passes := isOld || (!accepted && entries[0].GetTerm() != oldTerm)
		accepted = accepted || isOld
		return !passes
	})
	s.await("the first leader leads again", func() bool { return s.World.leader(targetShard) == first && s.termOf(first) > oldTerm })
	s.ask(first, put, sceneKey)
	s.await("the voter gets the older entry", func() bool { return accepted })
	s.advance(2 * tick)

	term := s.termOf(first)
	s.onlyBetween(rival, voter, nil)
	s.await("the rival leads again", func() bool { return s.World.leader(targetShard) == rival && s.termOf(rival) > term })
	s.advance(5 * tick)
	s.expect("the older entry is replaced", old.effect == 0)
}

// earlyCommitWhileJoint gives entries to the incoming voter of a joint configuration alone. The two other followers
// do not know that this configuration is committed, and so elect a leader among themselves.
func earlyCommitWhileJoint(s *scene) {
	newcomer := s.nodes[3]
	s.pd.newest().idle = true
	s.awaitReported("the fourth store has a replica", func() bool {
		s.pd.ensureLeader()
		if record := s.parent(); len(record.Stores) == 3 {
			s.pd.newest().writeStores(targetShard, append(slices.Clone(record.Stores), uint64(newcomer.id)))
		}
		report := newcomer.reportOf(targetShard)
		return report != nil && cluster.Waits(report, s.parent().Shard)
	})
	s.change(newcomer.changeOf(pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_LEARNER))
	s.await("the learner has caught up", func() bool {
		return newcomer.reached(targetShard).conf.Has(ident.PeerID(newcomer.rows[targetShard].Peer))
	})
	s.awaitAllSynced()
	s.advance(3 * tick)

	var joint uint64 // its index
	s.dropIf(func(l link, e *transport.Envelope) bool {
		m := &e.Message
		if joint == 0 && len(m.Entries) > 0 && m.Entries[0].GetType() != raftpb.EntryNormal {
			joint = m.Entries[0].GetIndex()
		}
		return joint != 0 && l.from == s.leader.id && l.to != newcomer.id && (m.Commit >= joint || m.Index+uint64(len(m.Entries)) > joint)
	})
	s.awaitReported("the leader's configuration is joint", func() bool {
		if joint == 0 { // The leader refuses until the learner's change is settled.
			s.change(newcomer.changeOf(pdpb.PeerChangeKind_PEER_CHANGE_KIND_ADD_VOTER), s.followers[0].changeOf(pdpb.PeerChangeKind_PEER_CHANGE_KIND_REMOVE))
		}
		return len(s.leader.reached(targetShard).conf.VotersOutgoing) > 0
	})
	s.ask(s.leader, put, sceneKey)
	s.advance(3 * tick)

	s.onlyBetween(s.followers[1], s.followers[0], nil)
	s.awaitLeading(s.followers[1])
	s.advance(5 * tick)
	s.network.heal()
	s.pd.newest().idle = false
	startMoving(s.World)
}

func withSplit(w *World, s *shape) {
	s.members = append(s.members, nil) // drawSplits may choose two shards
	s.drawSplits(w)
	s.shards, s.members = 1, s.members[:1]
	s.quorumLoss = false // the drivers would seal the parent at random
	fastWithLeases(w, s)
	s.leases = w.odds(0.5)
}

// earlyCommitOfTheEnd gives EndShard to both followers, and hides their responses from the leader. It still confirms
// reads at its older commit index, so the children must not begin (S13).
func earlyCommitOfTheEnd(s *scene) {
	s.makeReady()
	// While a write stays unsettled for more than a tick, the leader asks both followers for syncs.
	resume := s.holdLoops(syncerLoop, s.followers...)
	s.applyUnsettled()
	s.advance(2 * tick)
	s.dropIf(func(l link, e *transport.Envelope) bool {
		return e.Shard == targetShard && l.to == s.leader.id && e.Message.Type == raftpb.MsgAppResp
	})
	s.end()
	s.advance(tick)
	resume()
	child := s.children[slices.IndexFunc(s.successors(), func(c *kvpb.Successor) bool { return inRange(c.Range, sceneKey) })]
	if s.poll(300*millisecond, func() bool { return s.World.leader(child) != nil }) {
		informed := newClient(s.World, 1000)
		informed.pinnedStore, informed.successors[targetShard] = s.World.leader(child).id, s.successors()
		s.write(informed, &operation{key: sceneKey})
		s.readOften(s.leader, s.now+3*tick, nil)
	}
	s.expect("the leader still leads the parent", s.leader.claimsToLead() && !s.leader.hasEnded())
	s.network.heal()
	s.holding = false
	s.awaitEnded()
}
