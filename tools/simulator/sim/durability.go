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

// A cluster's durability is part of a run's shape. If the log lies on a disk,
// any number of machines may lose their power at once.

func (s *shape) drawDurability(w *World) {
	s.disk = w.odds(0.35)
	s.fat = s.fat || s.disk && w.odds(0.2)
	s.sync = pick(w, store.SyncInterval, store.SyncInterval, store.SyncAlways, store.SyncNever)
	s.keeperDelay = pick(w, 200*microsecond, 2*millisecond, 10*millisecond)
}

// powerCut ends machines whose logs lie on disks, all in one moment: what was
// not synced is there in part.
func (w *World) powerCut(nodes ...*node) {
	for _, n := range nodes {
		if !n.up() {
			continue
		}
		n.crash()
		n.blackout()
		n.engine = n.engine.MachineCrash(w.rng.IntN(n.engine.Unsynced() + 1))
		n.osBoot++
		w.say("store %v loses its power", n.id)
		if err := segment.CutPower(n.dir, w.rng.IntN); err != nil {
			w.fail("cut the power of store %v: %v", n.id, err)
		}
	}
}

// stopTakes is how long a store may take to give its leaderships away.
const stopTakes = 300 * millisecond

// stop ends a store as its daemon does when it is told to, and then perhaps
// starts the machine anew; then is called when it is down.
func (n *node) stop(reboot bool, then func()) {
	w, life, began := n.world, n.life, n.world.now
	w.say("store %v is told to stop", n.id)
	n.hand.Depart()
	n.kick()
	var look func()
	look = func() {
		switch {
		case n.life != life || !n.up():
			return // it died meanwhile
		case n.hand.Departing() && w.now-began < stopTakes:
			w.after(5*millisecond, look)
		default:
			n.stopNow(reboot)
			then()
		}
	}
	w.after(5*millisecond, look)
}

// stopNow is the end of a stop.
func (n *node) stopNow(reboot bool) {
	w := n.world
	is := n.standing()
	err := n.store.Close()
	switch {
	case err == nil:
		n.promises = is // one that did not stop cleanly has only crashed
	case !errors.Is(err, errStaged):
		w.fail("store %v does not stop: %v", n.id, err)
	}
	reboot = reboot && err == nil // or it would cost the names
	n.crash()
	w.say("store %v has stopped; its machine starts anew: %v", n.id, reboot)
	if !reboot {
		return
	}
	n.engine = n.engine.MachineCrash(w.rng.IntN(n.engine.Unsynced() + 1))
	n.osBoot++
	if w.shape.disk {
		return
	}
	if err := os.RemoveAll(n.dir); err != nil {
		w.fail("remove %s: %v", n.dir, err)
	}
}

// standing is what a replica must not fall behind in a clean stop; but one that
// has left its group lets go of what stands behind that (R23).
type standing struct {
	term, commit uint64
	left         bool
}

func (n *node) standing() map[ident.PeerID]standing {
	all := map[ident.PeerID]standing{}
	for _, r := range n.reports() {
		if r.State == pdpb.ReplicaState_REPLICA_STATE_RESERVED || r.State == pdpb.ReplicaState_REPLICA_STATE_SEALED {
			continue // it has never acted
		}
		all[ident.PeerID(r.Peer)] = standing{r.Term, r.Commit, r.State == pdpb.ReplicaState_REPLICA_STATE_REMOVED}
	}
	return all
}

// keepsPromises checks that a life begins no earlier than the one before
// stopped, and takes note of the names that go on. One that has left its group and
// then lost its log is silent for good: it may stand anywhere.
func (n *node) keepsPromises() {
	n.ticks = 0
	is := n.standing()
	for peer, was := range n.promises {
		now, ok := is[peer]
		if !ok || now.left && n.lost {
			continue
		}
		if now.term < was.term || now.commit < was.commit && !now.left {
			n.world.fail("store %v stopped with %v at %+v and starts at %+v", n.id, peer, was, now)
		}
	}
	n.promises = nil
	former := n.names
	n.names, n.resumed = map[ident.PeerID]bool{}, map[ident.PeerID]bool{}
	for peer := range is {
		n.names[peer], n.resumed[peer] = true, former[peer]
	}
}

// voted checks that a replica that goes on under its name keeps the silence
// that its former life may have promised a leader (P-13).
func (n *node) voted(e *transport.Envelope) {
	m := &e.Message
	if (m.Type == raftpb.MsgVoteResp || m.Type == raftpb.MsgPreVoteResp) && !m.Reject && n.resumed[e.From] && n.ticks <= electionTicks {
		n.world.fail("%v votes %d ticks after it was started under its old name", e.From, n.ticks)
	}
}

// electionTicks is the stores' election timeout.
const electionTicks = 10

// Sync tells the witness what outlives the machine now.
func (t tap) Sync() error {
	err := t.Engine.Sync()
	if err == nil {
		t.node.synced()
	}
	return err
}

// synced takes note that all batches until now outlive the machine.
func (n *node) synced() {
	for _, p := range n.places {
		p.durable, p.durableConf = p.sequence, p.conf
	}
}

// durablyPromised checks that with wal.sync=always nothing is shown that the
// machine could lose (R14).
func (x *Witness) durablyPromised(n *node, o *operation) {
	if x.world.shape.sync != store.SyncAlways {
		return
	}
	if s, p := o.sight(), n.reached(o.shard); x.sequence(o.shard, s.version) > p.durable {
		x.world.fail("store %v shows sequence %d to %v, and has synced %d", n.id, x.sequence(o.shard, s.version), o, p.durable)
	}
}

var _ engine.Engine = tap{}

// plannedReboot stops a follower that has acknowledged what it does not know to
// be committed, starts its machine anew, and takes the leader away. The other
// follower has heard nothing.
func plannedReboot(w *World) {
	w.pass(w.between(20*millisecond, 200*millisecond))
	leader, followers := w.cast()
	if leader == nil {
		return
	}
	w.gather()
	witness, ignorant := followers[0], followers[1]
	w.network.isolate(ignorant.id)
	w.grows(3, 100*millisecond)
	if leader.up() && witness.up() {
		witness.stopNow(true)
		leader.crash()
	}
	w.network.heal()
	witness.start()
	w.pass(w.between(300*millisecond, 600*millisecond))
	leader.start()
	w.scatter()
}

// usedTail stops a follower cleanly and starts it again; then it acknowledges
// what it does not apply, and loses its log.
func usedTail(w *World) {
	w.pass(w.between(20*millisecond, 200*millisecond))
	leader, followers := w.cast()
	if leader == nil || !w.canSpare(followers[0]) || w.shape.disk {
		return
	}
	forgetful, ignorant := followers[0], followers[1]
	w.gather()
	forgetful.stopNow(true)
	forgetful.start()
	forgetful.stall(applierLoop, second)
	w.grows(1, 300*millisecond)
	w.network.isolate(ignorant.id)
	w.grows(5, w.between(30*millisecond, 150*millisecond))
	forgetful.crash()
	forgetful.loseLog()
	leader.crash()
	w.network.heal()
	forgetful.start()
	w.pass(w.between(300*millisecond, 800*millisecond))
	leader.start()
	w.scatter()
}

// blackout takes the power of all machines at once, in the middle of writes.
func blackout(w *World) {
	if !w.shape.disk {
		return
	}
	for range 3 {
		w.gather()
		w.pass(w.between(20*millisecond, 200*millisecond))
		w.powerCut(w.nodes...)
		w.pass(w.between(5*millisecond, 50*millisecond))
		for _, n := range w.nodes {
			w.after(w.between(0, 50*millisecond), n.start)
		}
		w.pass(w.between(200*millisecond, 500*millisecond))
	}
	w.scatter()
}
