package sim

import (
	"slices"

	"github.com/miruvor/miruvor/kvnode/store"
)

// loop is one of a store's loops. Its body runs when its bell was rung, some
// time after.
type loop struct {
	kind  loopKind
	body  func() bool
	run   func()
	due   bool
	stall Time // until it runs again
}

type loopKind int

const (
	workerLoop loopKind = iota
	applierLoop
	recorderLoop
	readerLoop
	keeperLoop
	syncerLoop
)

func (n *node) makeLoops() {
	n.loops = nil
	for i := range n.hand.Workers() {
		n.addLoop(workerLoop, func() bool { return n.hand.Work(i) })
		n.addLoop(applierLoop, func() bool { return n.hand.Apply(i) })
	}
	for i := range n.hand.Workers() {
		n.addLoop(keeperLoop, func() bool { return n.hand.SyncLog(i) })
	}
	n.addLoop(syncerLoop, n.hand.SyncIfRequested)
	n.addLoop(recorderLoop, n.hand.Record)
	n.addLoop(readerLoop, n.hand.Read)
}

func (n *node) addLoop(kind loopKind, body func() bool) {
	l, life := &loop{kind: kind, body: body}, n.life
	l.run = func() {
		if n.life != life || !n.up() {
			return
		}
		l.due = false
		if l.body() {
			n.world.mark('L', uint64(n.id), uint64(kind))
			n.kick()
		}
	}
	n.loops = append(n.loops, l)
}

// kick gives every loop of the node its turn soon.
func (n *node) kick() {
	for _, l := range n.loops {
		if l.due {
			continue
		}
		l.due = true
		delay := n.world.between(microsecond, n.world.shape.delay(l.kind))
		n.world.after(max(delay, l.stall-n.world.now), l.run)
	}
}

func (s *shape) delay(kind loopKind) Time {
	return [...]Time{s.workerDelay, s.applierDelay, s.recorderDelay, s.readerDelay, s.keeperDelay, s.keeperDelay}[kind]
}

// stall keeps all loops of a kind from running for a while.
func (n *node) stall(kind loopKind, d Time) {
	n.world.mark('T', uint64(n.id), uint64(kind), uint64(d))
	n.world.say("store %v: loops of kind %d stand still for %v", n.id, kind, d)
	for _, l := range n.loops {
		if l.kind == kind {
			l.stall = max(l.stall, n.world.now+d)
		}
	}
}

// stalled reports whether loops of a kind stand still.
func (n *node) stalled(kind loopKind) bool {
	return slices.ContainsFunc(n.loops, func(l *loop) bool { return l.kind == kind && l.stall > n.world.now })
}

func (n *node) tickLater(life int) {
	w := n.world
	w.after(tick+tick*n.drift()/100+n.slowTicks, func() {
		if n.life != life || !n.up() {
			return
		}
		if !n.deaf {
			n.ticks++
			n.hand.Tick()
			n.kick()
		}
		n.tickLater(life)
	})
}

func (n *node) syncLater(life int) {
	if n.world.shape.sync == store.SyncNever {
		return
	}
	n.world.after(n.world.between(20*millisecond, 200*millisecond), func() {
		if n.life != life || !n.up() {
			return
		}
		if !n.stalled(syncerLoop) {
			n.hand.Sync()
			n.kick()
		}
		n.syncLater(life)
	})
}
