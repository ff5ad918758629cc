package dispatch

import (
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// throttle keeps costly writes from crowding out others (docs/operations/quotas.md).
//
// A write of a few bytes can occupy every replica of its shard for a second. Once it is in the log, all later writes
// of that shard wait for it, so it must be held back before it is sent. But its cost is known only after it has run.
// So the throttle remembers the last cost of each subject, which is one user's op on one key:
//
//   - A subject that is not known to be costly may have a limited number of writes in flight, its window. The window
//     starts small and grows with each cheap result, so a burst puts few costly writes into the log.
//   - A write with a costly subject books time in two schedules, called lanes: its shard's and its user's. It waits
//     until both are free. It books a multiple of its expected duration, and the surplus is left to other requests.
//   - If a user already has a write waiting, that user's further writes may book only a short time ahead. So users
//     alternate.
//
// Writes whose work follows from their size have no subject, and bypass the throttle.
type throttle struct {
	mu      sync.Mutex
	windows map[subject]*window       // a window for each subject with writes in flight
	costs   map[subject]time.Duration // the duration of each subject's last write, if that was costly
	freeAt  map[lane]time.Time
	waiting map[string]int // counts each user's writes that wait for their reserved time
}

// lane is a resource on which costly writes reserve time, one after the other. It stands either for a shard, or
// for one user's share of a group of three stores.
type lane struct {
	shard ident.ShardID
	user  string
	group uint64
}

// takenBy returns how long a write of the given duration occupies the lane, counted from its start.
func (l lane) takenBy(write time.Duration) time.Duration {
	factor := minFactor
	if l.user == "" {
		factor = min(max(factor, int(write/factorStep)), maxShardFactor)
	}
	return min(time.Duration(factor)*write, maxTaken)
}

// window bounds how many writes of one subject (a user's op on one key) are in flight.
type window struct {
	size, running int
	queue         []*permit
}

// permit holds the throttle's state for one write.
type permit struct {
	user string
	// targets are the operations of the write that may be costly. There is at least one. The write uses the window of
	// the first target's subject.
	targets []target
	// groups is how many costly writes the cluster can run at the same time without two of them sharing a store.
	groups uint64

	// Guarded by throttle.mu.
	window   *window       // the window in which the write runs, if any
	wake     chan struct{} // closed when the write leaves the queue of a window
	shard    ident.ShardID // the shard in whose lane the write reserves time
	reserved time.Duration // the time that the write is expected to take
	startAt  time.Time
	joined   bool // other writes with the same subject were in flight when this write arrived
}

// createdBytes returns an upper bound on the bytes that the write adds to strings beyond its own size, as
// SETRANGE does at a high offset. It is zero if other writes of the same subject were in flight, because they
// share the rewrite of the value. x may be nil.
func (x *permit) createdBytes() (bytes int64) {
	if x == nil || x.joined && len(x.targets) == 1 {
		return 0
	}
	for _, target := range x.targets {
		bytes += target.rewrittenBytes
	}
	return bytes
}

func (x *permit) lanes() [2]lane {
	return [2]lane{{shard: x.shard}, {user: x.user, group: uint64(x.shard) % x.groups}}
}

func newThrottle() *throttle {
	return &throttle{
		windows: map[subject]*window{}, costs: map[subject]time.Duration{},
		freeAt: map[lane]time.Time{}, waiting: map[string]int{},
	}
}

// place is the result of throttle.enter. It says whether a write may start, must wait, or is refused.
type place int

const (
	mayStart place = iota
	// inQueue means that the write waits for room in a window. The write must call throttle.enter again when the
	// channel permit.wake is closed, or throttle.leaveQueue if it gives up.
	inQueue
	// inLanes means that the write has reserved a later time. The write must call throttle.endWait at the time
	// permit.startAt, or when it gives up.
	inLanes
	turnedAway
)

// enter decides whether a write starts, waits or is refused. A write that gets to start or to reserve a time must
// call t.leave in the end.
func (t *throttle) enter(x *permit, now, deadline time.Time) place {
	t.mu.Lock()
	defer t.mu.Unlock()
	x.startAt, x.shard = now, x.targets[0].shard
	if x.window != nil { // wakeQueue has already given the write room in the window
		return mayStart
	}
	for _, target := range x.targets {
		if cost := t.costs[target.subject]; cost > x.reserved {
			x.reserved, x.shard = cost, target.shard
		}
	}
	if x.reserved > 0 {
		return t.reserve(x, now, deadline)
	}
	w := t.windows[x.targets[0].subject]
	x.joined = w != nil
	if w == nil {
		w = &window{size: firstWindow}
		t.windows[x.targets[0].subject] = w
	}
	if w.running < w.size {
		w.running++
		x.window = w
		return mayStart
	}
	x.wake = make(chan struct{})
	w.queue = append(w.queue, x)
	return inQueue
}

// reserve schedules a costly write for the earliest time that no other costly write has reserved, either in the
// shard's lane or in the user's lane.
func (t *throttle) reserve(x *permit, now, deadline time.Time) place {
	for _, l := range x.lanes() {
		x.startAt = later(x.startAt, t.freeAt[l])
	}
	wait := x.startAt.Sub(now)
	if wait > 0 && x.startAt.Add(x.reserved).After(deadline) || wait > maxFurtherWait && t.waiting[x.user] > 0 {
		return turnedAway
	}
	for _, l := range x.lanes() {
		t.freeAt[l] = x.startAt.Add(l.takenBy(x.reserved))
	}
	if wait == 0 {
		return mayStart
	}
	t.waiting[x.user]++
	return inLanes
}

// endWait ends a write's wait for its reserved time. If the write has given up early, that time is freed for
// others.
func (t *throttle) endWait(x *permit, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now.Before(x.startAt) {
		t.correctLanes(x, now, 0)
	}
	t.waiting[x.user]--
	if t.waiting[x.user] == 0 {
		delete(t.waiting, x.user)
	}
}

func (t *throttle) leaveQueue(x *permit) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if w := t.windows[x.targets[0].subject]; w != nil {
		w.queue = slices.DeleteFunc(w.queue, func(queued *permit) bool { return queued == x })
	}
}

// leave ends a write's passage through the throttle, and remembers its cost for later writes of the same subjects. A
// write that did little work marks its subjects as cheap only if it has succeeded.
func (t *throttle) leave(x *permit, now time.Time, work int, succeeded bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case work >= transact.CostlyWork:
		took := max(1, min(now.Sub(x.startAt), time.Duration(work)*maxTimePerWork))
		t.remember(x, took)
		t.correctLanes(x, now, took)
	case succeeded && x.reserved > 0:
		for _, target := range x.targets {
			delete(t.costs, target.subject)
		}
		t.correctLanes(x, now, 0)
	}
	w := x.window
	if w == nil {
		return
	}
	w.running--
	if succeeded {
		w.size = max(1, min(w.size+1, windowWork/max(1, work)))
	} else {
		w.size = max(1, w.size/2) // a write that has timed out may still be running at its store
	}
	t.wakeQueue(x.targets[0].subject, w)
}

func (t *throttle) remember(x *permit, took time.Duration) {
	for _, target := range x.targets {
		t.costs[target.subject] = took
	}
	for s := range t.costs { // evict arbitrary entries: a forgotten subject just starts with a small window again
		if len(t.costs) <= maxRemembered {
			break
		}
		delete(t.costs, s)
	}
	if len(t.freeAt) <= maxRemembered {
		return
	}
	for l, at := range t.freeAt {
		if at.Before(x.startAt) {
			delete(t.freeAt, l)
		}
	}
}

// correctLanes replaces the duration that a write has reserved in the schedules of its shard and its user with the
// write's actual duration.
func (t *throttle) correctLanes(x *permit, now time.Time, took time.Duration) {
	for _, l := range x.lanes() {
		before := later(t.freeAt[l], x.startAt)
		after := before.Add(l.takenBy(took) - l.takenBy(x.reserved))
		if latest := later(before, now.Add(maxTaken)); after.After(latest) {
			after = latest
		}
		t.freeAt[l] = after
	}
}

// wakeQueue admits the longest-waiting writes of a subject while its window has free slots. If the subject has turned
// out to be costly, it wakes all waiting writes without giving them slots, so that they reserve time in the lanes
// instead.
func (t *throttle) wakeQueue(s subject, w *window) {
	costly := t.costs[s] > 0
	for len(w.queue) > 0 && (costly || w.running < w.size) {
		next := w.queue[0]
		w.queue[0] = nil
		w.queue = w.queue[1:]
		if !costly {
			w.running++
			next.window = w
		}
		close(next.wake)
	}
	if w.running == 0 {
		delete(t.windows, s)
	}
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
