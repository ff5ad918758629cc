package sim

import (
	"errors"
	"os"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// drawDurability chooses at random where the run's stores keep their Raft logs, and when they sync. If the logs are
// on disk, the run may cut the power of any number of machines at once.
func (s *shape) drawDurability(w *World) {
	s.disk = w.odds(0.35)
	s.largeValues = s.largeValues || (s.disk && w.odds(0.2))
	s.sync = pick(w, store.SyncInterval, store.SyncInterval, store.SyncAlways, store.SyncNever)
	s.syncDelay = pick(w, 200*microsecond, 2*millisecond, 10*millisecond)
}

// powerCut cuts the power of machines with logs on disk, all at once. Only part of the
// unsynced data survives.
func (w *World) powerCut(nodes ...*node) {
	for _, n := range nodes {
		if !n.up() {
			continue
		}
		n.crash()
		n.notePowerLoss()
		n.engine = n.engine.MachineCrash(w.rng.IntN(n.engine.Unsynced() + 1))
		n.osBoot++
		w.tracef("store %v loses its power", n.id)
		if err := segment.CutPower(n.dir, w.rng.IntN); err != nil {
			w.fail("cut the power of store %v: %v", n.id, err)
		}
	}
}

// maxSyncLag limits how long an acknowledged write may stay unsynced. If a majority has not synced the write by then,
// the leader refuses new writes (R52). The limit is short, so that a simulated stall of the followers' syncs can
// exceed it.
const maxSyncLag = 400 * millisecond

// stopTimeout is how long a stopping store may take to transfer its leaderships.
const stopTimeout = 300 * millisecond

// stop shuts a store down gracefully and optionally reboots its machine. It runs the callback when the store is down.
func (n *node) stop(reboot bool, then func()) {
	w, incarnation, began := n.world, n.incarnation, n.world.now
	w.tracef("store %v is told to stop", n.id)
	n.stepper.Depart()
	n.kick()
	var poll func()
	poll = func() {
		switch {
		case n.incarnation != incarnation || !n.up():
			return // the store has crashed meanwhile
		case n.stepper.Departing() && w.now-began < stopTimeout:
			w.after(5*millisecond, poll)
		default:
			n.stopNow(reboot)
			then()
		}
	}
	w.after(5*millisecond, poll)
}

// stopNow stops the simulated store cleanly, but without waiting for leader transfers. It optionally reboots the
// store's machine.
func (n *node) stopNow(reboot bool) {
	w := n.world
	is, rejoining := n.raftState(), n.rejoining() // a closed store reports nothing
	n.dropLocalRead()
	err := n.store.Close()
	switch {
	case err == nil:
		n.stoppedAt = is // Only a clean stop must preserve this Raft state. A failed stop counts as a crash.
	case !errors.Is(err, errInjected):
		w.fail("store %v does not stop: %v", n.id, err)
	}
	// Do not reboot if the stop has failed. The store may not have saved its Raft logs to disk, so a reboot could
	// lose them.
	reboot = reboot && err == nil
	n.crash()
	n.rejoiningAtCrash = rejoining
	w.tracef("store %v has stopped; its machine reboots: %v", n.id, reboot)
	if !reboot {
		return
	}
	n.engine = n.engine.MachineCrash(w.rng.IntN(n.engine.Unsynced() + 1))
	n.osBoot++
	if n.logOnDisk {
		return
	}
	if err := os.RemoveAll(n.dir); err != nil {
		w.fail("remove %s: %v", n.dir, err)
	}
}

// raftState records a replica's Raft state at a clean stop, so that the simulator can check it after the restart.
//
// "left" is true if the replica was removed from its shard. Such a replica may discard the log entries that follow
// its removal, so its commit index is not checked (R23).
type raftState struct {
	term, commit uint64
	left         bool
	suspended    bool
	applicable   uint64
}

func (n *node) raftState() map[ident.PeerID]raftState {
	all := map[ident.PeerID]raftState{}
	for _, r := range n.reports() {
		if r.State == pdpb.ReplicaState_REPLICA_STATE_RESERVED || r.State == pdpb.ReplicaState_REPLICA_STATE_SEALED ||
			r.State == pdpb.ReplicaState_REPLICA_STATE_BUILDING {
			continue // a replica in these states does not run Raft
		}
		all[ident.PeerID(r.Peer)] = raftState{
			term: r.Term, commit: r.Commit, left: r.State == pdpb.ReplicaState_REPLICA_STATE_REMOVED,
			suspended: r.Suspended != "", applicable: n.stepper.Applicable(ident.ShardID(r.Shard)),
		}
	}
	return all
}

// checkRestart runs when the simulated store has started. It does two things:
//   - After a clean stop, it checks that no replica has lost Raft state. It skips a removed replica whose log is
//     lost, because that replica never acts again.
//   - It records in n.resumed which replicas have kept their IDs.
func (n *node) checkRestart() {
	n.ticks = 0
	is := n.raftState()
	for peer, was := range n.stoppedAt {
		now, ok := is[peer]
		if !ok || (now.left && n.lost) {
			continue
		}
		// Check that the restart has set back neither the term nor the commit index. There are two exceptions for the
		// commit index:
		//   - It may fall back to was.applicable, the last entry that the replica could apply before it stopped. The
		//     reason is that a change of the commit index alone is not persisted (R29).
		//   - It is not checked for a removed or damaged replica.
		mayForgetCommit := now.left || was.suspended || len(n.badBlocks) > 0
		if now.term < was.term || (now.commit < min(was.commit, was.applicable) && !mayForgetCommit) {
			n.world.fail("store %v stopped with %v at %+v and starts at %+v", n.id, peer, was, now)
		}
	}
	n.stoppedAt = nil
	former := n.replicaIDs
	n.replicaIDs, n.resumed = map[ident.PeerID]bool{}, map[ident.PeerID]bool{}
	for peer := range is {
		n.replicaIDs[peer], n.resumed[peer] = true, former[peer]
	}
}

// checkVote checks that a replica grants no vote during the first election timeout after its restart. Just before the
// restart, the replica may have helped to renew the leader's lease. An early vote could elect a new leader while that
// lease is still valid (P-13).
func (n *node) checkVote(e *transport.Envelope) {
	m := &e.Message
	if (m.Type == raftpb.MsgVoteResp || m.Type == raftpb.MsgPreVoteResp) && !m.Reject && n.resumed[e.From] && n.ticks <= electionTicks {
		n.world.fail("%v votes %d ticks after it was started with its old replica ID", e.From, n.ticks)
	}
}

// electionTicks is the stores' election timeout.
const electionTicks = 10

// Sync syncs the engine. On success it records for the checker that all committed writes are durable.
func (t tap) Sync() error {
	err := t.Engine.Sync()
	if err == nil {
		t.node.synced()
	}
	return err
}

// synced records that everything which the simulated store has committed to its engine is now durable.
func (n *node) synced() {
	for _, p := range n.spaces {
		p.synced, p.durableConf = syncedState{point{p.index, p.sequence}, p.generation, p.stage}, p.conf
	}
	for _, p := range n.spaces {
		if p.shard != 0 && p.generation > 0 {
			n.world.checker.settled(p.shard, p.generation)
		}
	}
}

var _ engine.Engine = tap{}

// plannedReboot tests that committed entries survive a clean reboot. Only the leader and one follower have the
// entries, and that follower may not know that they are committed. The scenario reboots that follower and crashes the
// leader.
func plannedReboot(w *World) {
	w.advance(w.between(20*millisecond, 200*millisecond))
	leader, followers := w.roles()
	if leader == nil {
		return
	}
	w.focusClients()
	rebooted, lagging := followers[0], followers[1]
	w.network.isolate(lagging.id)
	w.awaitWrites(3, 100*millisecond)
	if leader.up() && rebooted.up() {
		rebooted.stopNow(true)
		leader.crash()
	}
	w.network.heal()
	rebooted.start()
	w.advance(w.between(300*millisecond, 600*millisecond))
	leader.start()
	w.spreadClients()
}

// logLossAfterStop tests the loss of a Raft log soon after a clean restart. A follower stops cleanly and restarts. It
// then acknowledges entries, and loses its log before it has applied them.
func logLossAfterStop(w *World) {
	w.advance(w.between(20*millisecond, 200*millisecond))
	leader, followers := w.roles()
	if leader == nil || !w.canLoseLog(followers[0]) || w.shape.disk {
		return
	}
	victim, lagging := followers[0], followers[1]
	w.focusClients()
	victim.stopNow(true)
	victim.start()
	victim.stall(applierLoop, second)
	w.awaitWrites(1, 300*millisecond)
	w.network.isolate(lagging.id)
	w.awaitWrites(5, w.between(30*millisecond, 150*millisecond))
	victim.crash()
	victim.loseLog()
	leader.crash()
	w.network.heal()
	victim.start()
	w.advance(w.between(300*millisecond, 800*millisecond))
	leader.start()
	w.spreadClients()
}

// totalPowerLoss cuts the power of all machines at once, during writes.
func totalPowerLoss(w *World) {
	if !w.shape.disk {
		return
	}
	for range 3 {
		w.focusClients()
		w.advance(w.between(20*millisecond, 200*millisecond))
		w.powerCut(w.nodes...)
		w.advance(w.between(5*millisecond, 50*millisecond))
		for _, n := range w.nodes {
			w.after(w.between(0, 50*millisecond), n.start)
		}
		w.advance(w.between(200*millisecond, 500*millisecond))
	}
	w.spreadClients()
}
