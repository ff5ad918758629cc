package dispatch

import (
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// throttle keeps costly writes from crowding out other requests (docs/operations/quotas.md).
//
// A write of a few bytes can occupy every replica of its shard for a second. Once it is in the log, all later writes
// of that shard wait for it. So it must be held back before it is sent, although its cost is known only afterwards.
// The throttle therefore predicts the cost from the last write with the same user, op and key. That combination is
// called a subject.
//
//   - If a subject is not known to be costly, a window limits its writes in flight. The window starts small, and
//     grows with each cheap write. A sudden burst thus puts few costly writes into the log.
//   - If a subject is costly, each write books time in two schedules, called lanes: its shard's and its user's. It
//     starts when both are free. It books more time than it needs, which leaves gaps for other requests.
//   - If a user already has a write waiting, further writes may book only a short time ahead. One user thus cannot
//     fill a shard's schedule.
//
// A transaction that only compares or reads counts as a write if it passes through the log.
//
// Most writes, such as a plain put, cost no more than their size suggests. They bypass the throttle.
type throttle struct {
	mu      sync.Mutex
	windows map[subject]*window // limits the writes in flight that have the same user, op and key
	// costs holds the duration of the last write for each combination of user, op and key, if that write was
	// expensive.
	costs   map[subject]time.Duration
	freeAt  map[lane]time.Time
	waiting map[string]int // counts each user's writes that wait for their scheduled start
}

// lane identifies a schedule in which expensive writes start one after the other. Each shard has one lane.
//
// Each user has one lane for every three stores, because a write usually keeps three replicas busy. With nine stores,
// a user can thus run three expensive writes in parallel.
type lane struct {
	shard ident.ShardID
	user  string
	group uint64
}

// takenBy returns how long a write of the given duration occupies the lane. The result is a multiple of the duration,
// to leave time for other requests. It is capped at maxTaken.
func (l lane) takenBy(write time.Duration) time.Duration {
	factor := minFactor
	if l.user == "" {
		factor = min(max(factor, int(write/factorStep)), maxShardFactor)
	}
	return min(time.Duration(factor)*write, maxTaken)
}

// window bounds how many writes with the same user, op and key are in flight.
type window struct {
	size, running int
	queue         []*permit
}

type permit struct {
	user string
	// targets lists the request's operations that may be expensive, such as a SETRANGE at a high offset. It is never
	// empty. The limit on concurrent writes per key is applied only to targets[0].
	targets []target
	// groups is how many expensive writes one user may run in parallel. A write usually keeps three stores busy, so
	// this is a third of the cluster's stores, but at least 1.
	groups uint64

	// throttle.mu guards the fields from here on.
	//
	// The field is nil until the window admits this write.
	window   *window
	wake     chan struct{} // closed when the write need no longer wait for earlier writes to its key
	shard    ident.ShardID // the shard of the write's most expensive operation
	reserved time.Duration // the time that the write is expected to take
	startAt  time.Time
	joined   bool // writes with the same user, op and key were in flight when this write arrived
}

// createdBytes estimates how many bytes of strings the store must rewrite for this write, for example for a SETRANGE
// at a high offset. x may be nil.
//
// Concurrent writes with the same user, op and key share one rewrite. So the result is zero if the write has only one
// target operation, and has joined such writes in flight (x.joined).
func (x *permit) createdBytes() (bytes int64) {
	if x == nil || (x.joined && len(x.targets) == 1) {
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
	// inQueue means that the write must wait, because too many writes with the same user, op and key are in flight.
	// The caller must call throttle.enter again when the channel permit.wake is closed, or throttle.leaveQueue if it
	// gives up.
	inQueue
	// inLanes means that the write is expected to be expensive, and must wait for its turn in the lanes of its shard
	// and user. It may start at permit.startAt. The caller must call throttle.endWait at that time, or when it gives
	// up.
	inLanes
	turnedAway
)

// enter decides whether a write starts, waits or is refused. If the write may start now (mayStart) or at a scheduled
// time (inLanes), the caller must call t.leave when the write ends.
func (t *throttle) enter(x *permit, now, deadline time.Time) place {
	t.mu.Lock()
	defer t.mu.Unlock()
	x.startAt, x.shard = now, x.targets[0].shard
	// A write calls enter again after it has queued behind other writes to its key. If x.window is set, t.wakeQueue
	// has already counted the write as running, so it may start.
	if x.window != nil {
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

// reserve books a start time for an expensive write, after the expensive writes that are already scheduled for its
// shard and its user. It refuses the write if the wait would be too long.
func (t *throttle) reserve(x *permit, now, deadline time.Time) place {
	for _, l := range x.lanes() {
		x.startAt = later(x.startAt, t.freeAt[l])
	}
	wait := x.startAt.Sub(now)
	if (wait > 0 && x.startAt.Add(x.reserved).After(deadline)) || (wait > maxFurtherWait && t.waiting[x.user] > 0) {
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

// endWait records that a write no longer waits for its scheduled start. If the write has given up early, the time
// that it had booked is freed for other writes.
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

// leave tells the throttle that a write has ended. If the write was expensive, the throttle remembers its duration.
// It then expects the next write with the same user, op and key to take as long. A cheap, successful write clears
// that expectation.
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
		// Allow fewer concurrent writes after a failure, because a write that has timed out may still be running at
		// its store.
		w.size = max(1, w.size/2)
	}
	t.wakeQueue(x.targets[0].subject, w)
}

func (t *throttle) remember(x *permit, took time.Duration) {
	for _, target := range x.targets {
		t.costs[target.subject] = took
	}
	// If t.costs is too large, forget arbitrary entries. That does little harm, because only a few writes to a key
	// may run at once while their cost is unknown. The cost is recorded again as soon as one of them ends.
	for s := range t.costs {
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

// The write x was scheduled with an estimated duration, x.reserved. correctLanes replaces that estimate with the actual
// duration, "took".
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

// wakeQueue wakes the writes that are queued for one user, op and key, oldest first.
//   - Normally it starts them until w.size writes are running.
//   - If they are known to be expensive, it wakes them all but starts none. Each then calls t.enter again to get a
//     start time.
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
