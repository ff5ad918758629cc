package sim

import (
	"slices"

	"github.com/miruvor/miruvor/kvnode/store"
)

// loop stands in for one of a store's goroutines. node.kick schedules it to run after a random delay.
type loop struct {
	kind  loopKind
	body  func() bool
	run   func()
	due   bool
	stall Time // the time before which the loop does not run
	hung  bool // the loop is blocked by a hung disk
}

type loopKind int

const (
	workerLoop loopKind = iota
	applierLoop
	recorderLoop
	readerLoop
	logSyncLoop
	syncerLoop
	copierLoop
)

func (n *node) makeLoops() {
	n.loops = nil
	for i := range n.stepper.Workers() {
		n.addLoop(workerLoop, func() bool { return n.stepper.Work(i) })
		n.addLoop(applierLoop, func() bool { return n.stepper.Apply(i) })
	}
	for i := range n.stepper.Workers() {
		n.addLoop(logSyncLoop, func() bool { return n.stepper.SyncLog(i) })
	}
	n.addLoop(syncerLoop, n.stepper.SyncIfRequested)
	n.addLoop(recorderLoop, n.stepper.Record)
	n.addLoop(readerLoop, n.read)
	if n.world.shape.splits {
		n.addLoop(copierLoop, n.stepper.Copy)
	}
	if n.world.shape.spills {
		n.addLoop(syncerLoop, n.stepSpiller)
	}
	if s := &n.world.shape; s.bank || s.sync == store.SyncAlways || n.world.durability.enabled {
		n.addLoop(syncerLoop, n.stepper.SyncResponses)
	}
}

func (n *node) addLoop(kind loopKind, body func() bool) {
	l, incarnation := &loop{kind: kind, body: body}, n.incarnation
	l.run = func() {
		if n.incarnation != incarnation || !n.up() {
			return
		}
		l.due = false
		if !l.hung && l.body() {
			n.world.mark('L', uint64(n.id), uint64(kind))
			n.kick()
		}
	}
	n.loops = append(n.loops, l)
}

// kick wakes the simulated store. It schedules each loop to run after a random delay, unless that loop is already
// scheduled.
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
	return [...]Time{s.workerDelay, s.applierDelay, s.recorderDelay, s.readerDelay, s.syncDelay, s.syncDelay, s.copierDelay}[kind]
}

// stall pauses the store's simulated goroutines of the given kind for the time d.
func (n *node) stall(kind loopKind, d Time) {
	n.world.mark('T', uint64(n.id), uint64(kind), uint64(d))
	n.world.tracef("store %v: loops of kind %d stall for %v", n.id, kind, d)
	for _, l := range n.loops {
		if l.kind == kind {
			l.stall = max(l.stall, n.world.now+d)
		}
	}
}

// stalled reports whether any of the store's simulated goroutines of the given kind is paused or hung.
func (n *node) stalled(kind loopKind) bool {
	return slices.ContainsFunc(n.loops, func(l *loop) bool { return l.kind == kind && (l.hung || l.stall > n.world.now) })
}

func (n *node) tickLater(incarnation int) {
	w := n.world
	w.after(tick+tick*n.drift()/100+n.slowTicks, func() {
		if n.incarnation != incarnation || !n.up() {
			return
		}
		if !n.ticksPaused && w.now >= n.wakesAt {
			n.ticks++
			n.stepper.Tick()
			n.kick()
		}
		n.tickLater(incarnation)
	})
}

func (n *node) syncLater(incarnation int) {
	if n.world.shape.sync == store.SyncNever && !n.world.durability.enabled {
		return
	}
	n.world.after(n.world.between(20*millisecond, 200*millisecond), func() {
		if n.incarnation != incarnation || !n.up() {
			return
		}
		if !n.stalled(syncerLoop) && n.stepper.SyncsAtIntervals() {
			n.stepper.Sync()
			n.kick()
		}
		n.syncLater(incarnation)
	})
}
