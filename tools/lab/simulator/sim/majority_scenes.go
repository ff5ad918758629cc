package sim

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
)

// majorityScenes lists the scripts for settling (R93), its sync requests (R98), early commits (R95) and its stages
// (R96). Most only set a trap, and leave the verdict to the checker.
func majorityScenes() []majorityScene {
	return []majorityScene{
		{name: "both followers hang", act: bothFollowersHang},
		{name: "one follower fails", shape: evenDelays, act: oneFollowerFails},
		{name: "frozen majority", act: frozenMajority},
		{name: "inherited write", act: inheritedWrite},
		{name: "deposed with a write", act: deposedWithAWrite},
		{name: "stopped with a write", act: stoppedWithAWrite},
		{name: "each disk in turn", act: eachDiskInTurn},
		{name: "disk lost for good", shape: withRepair, act: diskLostForGood},
		{name: "late leader", act: lateLeader},
		{name: "two removals", act: twoRemovals},
		{name: "unsettled ending", act: unsettledEnding},
		{name: "fast mode without its leader", act: fastModeWithoutLeader},
		{name: "changes of the mode", act: changesOfTheMode},
		{name: "early commit from a disk", act: earlyCommitFromADisk},
		{name: "early commit of an older term", act: earlyCommitOfAnOlderTerm},
		{name: "early commit while joint", shape: withSpareStore, act: earlyCommitWhileJoint},
		{name: "early commit of the end", shape: withSplit, act: earlyCommitOfTheEnd},
	}
}

// bothFollowersHang expects that no write is acknowledged or shown while only the leader can sync.
func bothFollowersHang(s *scene) {
	resume := s.hangSyncs(s.followers...)
	write := s.applyUnsettled()
	read, listing := s.ask(s.leader, get, sceneKey), s.ask(s.leader, scan, "")
	for end := s.now + 2*maxSyncLag; s.now < end && s.failure == ""; s.advance(5 * tick) {
		s.expect("a settled key is readable", s.succeeds(s.ask(s.leader, get, settledKey)))
	}
	s.expect("the write is neither acknowledged nor shown", !s.succeeds(write) && !s.succeeds(read) && !s.succeeds(listing))
	resume()
	s.mustWrite(targetShard, availableTimeout)
}

// evenDelays makes a write take far less than a tick, so that a wait for a tick stands out.
func evenDelays(_ *World, s *shape) {
	const delay = 100 * microsecond
	s.latency, s.workerDelay, s.applierDelay, s.syncDelay, s.quiesceAfter = delay, delay, delay, delay, -1
}

// oneFollowerFails lets each follower in turn hang in its syncs, stop applying, and die. Each time, at most one of a
// client's writes may wait, and only until a tick has passed (R98).
func oneFollowerFails(s *scene) {
	faults := []func(*node) (end func()){
		func(n *node) func() { return s.holdLoops(syncerLoop, n) },
		func(n *node) func() { return s.holdLoops(applierLoop, n) },
		func(n *node) func() { n.crash(); return n.start },
	}
	for kind, fault := range faults {
		for _, n := range s.followers {
			s.delayedWrites(10)
			end := fault(n)
			if delays := s.delayedWrites(60); len(delays) > 1 || (len(delays) == 1 && delays[0] > 2*tick) {
				s.fail("fault %d of store %v delays writes by %v", kind, n.id, delays)
			}
			end()
			s.awaitAllSynced()
		}
	}
}

// delayedWrites makes writes one after another, and returns the durations of those that were slow.
func (s *scene) delayedWrites(writes int) (delays []Time) {
	const usual = 4 * millisecond // the way to the store takes up to half of that
	for range writes {
		o := s.ask(s.leader, put, sceneKey)
		s.expect("the write is acknowledged", s.succeeds(o))
		if took := o.returned.at - o.began; took > usual {
			delays = append(delays, took)
		}
	}
	return delays
}

// frozenMajority stops one follower, and freezes the other for a slow rebuild (R73).
func frozenMajority(s *scene) {
	s.snapshotsStall = true
	s.followers[0].crash()
	s.followers[1].suspendReplica(true)
	s.awaitReported("the follower is frozen", func() bool { return s.followers[1].reportOf(targetShard).GetRebuilding() })
	s.advance(5 * tick)
	busy := false
	for range 4 {
		write := s.ask(s.leader, put, sceneKey)
		s.expect("no write is acknowledged", !s.succeeds(write))
		busy = write.outcome == refused && write.lastError.GetReason() == kvpb.Reason_REASON_BUSY
		s.expect("a settled key is readable", s.succeeds(s.ask(s.leader, get, settledKey)))
	}
	s.expect("writes get BUSY", busy)
	s.snapshotsStall = false
	s.awaitRebuilds()
	s.mustWrite(targetShard, availableTimeout)
}

// inheritedWrite elects a follower that has the only synced copy of a write, and reads there.
func inheritedWrite(s *scene) {
	successor, voter := s.followers[0], s.followers[1]
	s.holdLoops(syncerLoop, s.leader)
	resume := s.holdLoops(applierLoop, voter)
	write := s.applyUnsettled()
	s.await("the follower syncs the write", func() bool { return successor.reached(targetShard).synced.sequence >= write.effect })
	s.dropIf(func(l link, e *transport.Envelope) bool { return l.from == voter.id && isCampaign(e) })
	s.leader.crash()
	s.awaitLeading(successor)
	s.readOften(successor, s.now+10*tick, nil)
	resume()
	s.expect("the key is readable once it is settled", s.succeeds(s.ask(successor, get, sceneKey)))
}

// deposedWithAWrite cuts off a leader that holds the responses to a write and to a read of it.
func deposedWithAWrite(s *scene) {
	resume := s.holdLoops(applierLoop, s.followers...)
	write := s.applyUnsettled()
	read := s.ask(s.leader, get, sceneKey)
	s.advance(2 * tick)
	s.network.isolate(s.leader.id)
	s.awaitReported("the leader steps down", func() bool { return !s.leader.claimsToLead() })
	s.expect("the write's outcome is unknown", !s.succeeds(write) && write.outcome == unknown)
	s.expect("the read fails", !s.succeeds(read))
	resume()
}

// stoppedWithAWrite stops such a leader gracefully.
func stoppedWithAWrite(s *scene) {
	resume := s.holdLoops(applierLoop, s.followers...)
	write := s.applyUnsettled()
	s.ask(s.leader, get, sceneKey)
	s.advance(tick)
	s.leader.stop(false, func() {})
	s.await("the store stops", func() bool { return !s.leader.up() })
	s.expect("the write is not acknowledged", !s.succeeds(write))
	resume()
}

// eachDiskInTurn cuts all power three times under load, each time without another store.
func eachDiskInTurn(s *scene) {
	s.addClients()
	s.focusClients()
	for _, lost := range s.nodes {
		s.awaitReported("the shard is steady", func() bool { return s.isSteady(targetShard) && s.hasRejoined(lost) })
		s.awaitWrites(5+s.rng.IntN(10), second)
		s.losePowerAndDisk(lost)
		lost.comeBack()
		s.awaitReported("the store rejoins", func() bool { return s.pd.formed && s.hasRejoined(lost) })
	}
}

func withSpareStore(_ *World, s *shape) { s.stores, s.moves = 4, true }

func withRepair(_ *World, s *shape) { s.stores, s.moves, s.schedulers = 4, true, true }

// diskLostForGood leaves it to the real schedulers to replace the store, which never returns.
func diskLostForGood(s *scene) {
	s.addClients()
	s.focusClients()
	s.awaitWrites(5+s.rng.IntN(10), second)
	lost := pick(s.World, s.leader, s.leader, s.followers[0], s.followers[1])
	s.losePowerAndDisk(lost)
	startMoving(s.World)
	s.awaitReported("the shard has three other stores", func() bool {
		return s.isSteady(targetShard) && !slices.Contains(s.parent().Stores, uint64(lost.id))
	})
}

// lateLeader brings a leader back after the recovery, with a write that it alone had synced. No client has seen that
// write, so the store must discard its copy (R64), as keptChecker demands.
func lateLeader(s *scene) {
	s.holdLoops(applierLoop, s.followers...)
	write := s.applyUnsettled()
	s.await("the leader syncs the write", func() bool { return s.leader.reached(targetShard).synced.sequence >= write.effect })
	s.advance(s.between(0, 300*millisecond))
	s.losePowerAndDisk(s.leader)
	s.leader.comeBack()
	s.awaitReported("the store rejoins", func() bool { return s.hasRejoined(s.leader) && s.isSteady(targetShard) })
}

// twoRemovals tries to leave the leader as the only voter, in one change and then in two, while the followers apply
// nothing. They still know three voters, so they recover the shard without the leader.
func twoRemovals(s *scene) {
	const remove = pdpb.PeerChangeKind_PEER_CHANGE_KIND_REMOVE
	s.advance(300 * millisecond) // a leader counts only its periodic sync for the previous change
	s.holdLoops(applierLoop, s.followers...)
	first, second := s.followers[0].changeOf(remove), s.followers[1].changeOf(remove)
	for _, changes := range [][]*pdpb.PeerChange{{first, second}, {first}, {second}} {
		s.change(changes...)
		s.advance(betweenChanges)
	}
	s.expect("a voter is removed", len(s.leader.reached(targetShard).conf.Voters) < 3)
	s.ask(s.leader, put, sceneKey)
	s.advance(5 * tick)
	s.losePowerAndDisk(s.leader)
	s.expect("the followers recover the shard", s.pd.generation(targetShard) == 2)
	s.leader.comeBack()
}

// unsettledEnding selects the fast mode while the followers apply nothing. They still have the stage On, and so
// recover the shard without the leader, which therefore must not acknowledge a write yet.
func unsettledEnding(s *scene) {
	s.durability.enabled = true
	s.holdLoops(applierLoop, s.followers...)
	s.setDurability("wal.sync", "interval")
	s.awaitMajorityStage(command.MajorityEnding)
	s.advance(10 * tick)
	write := s.applyUnsettled()
	s.advance(10 * tick)
	s.losePowerAndDisk(s.leader)
	s.expect("the followers recover the shard", s.pd.generation(targetShard) == 2 && !s.succeeds(write))
	s.leader.comeBack()
	s.finishChange()
}

// fastModeWithoutLeader expects that a shard which has left the default mode waits for its last leader (R22).
func fastModeWithoutLeader(s *scene) {
	s.durability.enabled = true
	s.setDurability("wal.sync", "interval")
	s.finishChange()
	s.awaitMajorityStage(command.MajorityOff)
	s.awaitAllSynced()
	s.holdLoops(applierLoop, s.followers...)
	write := s.ask(s.leader, put, sceneKey)
	s.expect("the leader acknowledges a write alone", s.succeeds(write))
	s.await("the leader syncs the write", func() bool { return s.leader.reached(targetShard).synced.sequence >= write.effect })
	s.losePowerAndDisk(s.leader)
	s.expect("the shard waits", s.pd.generation(targetShard) == 1)
	s.leader.comeBack()
}

// changesOfTheMode leaves the default mode and returns to it under load. All power and a disk are lost during each
// change, and after the return.
func changesOfTheMode(s *scene) {
	s.durability.enabled = true
	s.addClients()
	s.focusClients()
	strike := func() {
		lost := pick(s.World, s.nodes...)
		s.losePowerAndDisk(lost)
		lost.comeBack()
		s.mustWrite(targetShard, recoveryTimeout)
	}
	setting := pick(s.World, [3]string{"wal.sync", "interval", "always"}, [3]string{"wal.sync", "never", "always"}, [3]string{"raft.log", "disk", "memory"})
	for i, stage := range []command.MajoritySync{command.MajorityOff, command.MajorityOn} {
		s.setDurability(setting[0], setting[1+i])
		s.advance(s.between(0, 80*millisecond))
		strike()
		s.finishChange()
		s.awaitMajorityStage(stage)
	}
	s.awaitReported(fmt.Sprint("the shard is steady with ", setting[2]), func() bool { return s.isSteady(targetShard) })
	strike()
}
