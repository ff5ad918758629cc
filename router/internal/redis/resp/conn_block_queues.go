package resp

import (
	"container/list"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// waitQueues decides which blocked client tries its command again, and when (C19).
//
// Each key has one Wait at the leader of its shard, however many clients block on it. When the Wait
// ends, every queue of the key is due. A queue that is due gives the wakeup to its first waiter:
//
//   - If that waiter finds nothing, the others would not either, so the queue waits again.
//   - If it leaves, served or not, the queue is due again and the next waiter gets the wakeup.
//
// A try pops from the first key that has an element, which may not be the key whose wakeup has come.
// So the waiter first yields to those ahead of it in the queues of its earlier keys, until one of
// them finds nothing. It only yields to waiters that joined before it, so there is no cycle.
//
// Two rules ensure that no write is missed. First, a waiter joins its queues before its first try, so a Wait
// that ends during the try gives it a wakeup. Second, the version that is recorded for a key dates from before
// the last try of each queue that is not due. So the next Wait ends at once if the key has changed since that
// try.
//
// The mutex guards all keys, queues and places. No request starts under it.
type waitQueues struct {
	store Store
	bytes budget.Shared // of the blocked commands and their places

	blocked    atomic.Int64 // clients whose first try has found nothing
	emptyTries atomic.Int64 // tries after the first that have found nothing
	failures   atomic.Int64 // Waits that have failed
	abandoned  atomic.Int64 // pops for a client that had left

	mu   sync.Mutex
	keys map[string]*waitKey
}

type waitKey struct {
	name    []byte
	queues  map[commands.QueueID]*waitQueue
	version uint64
	cancel  context.CancelFunc // of its Wait; nil without one
}

type waitQueue struct {
	key    *waitKey
	id     commands.QueueID
	places list.List
	due    bool   // the key may have changed since the last wakeup began
	wakeup *place // nil unless a waiter has it

	begun     int64           // how many wakeups have begun a try
	lastEmpty int64           // the number of the last of those tries that found nothing
	yielding  map[*place]bool // the places to wake when lastEmpty changes
}

// waiter is a blocked command. It has one try in flight, for all the wakeups that it had when the try began.
type waiter struct {
	caller *guard.Caller // its share pays for the Waits that the waiter starts
	places []*place
	woken  chan struct{} // capacity 1
}

// place is a waiter in one queue.
type place struct {
	waiter  *waiter
	nth     int // the position of the queue's key among the command's keys
	queue   *waitQueue
	element *list.Element
	trying  bool  // the try in flight uses the queue's wakeup
	awaits  int64 // the number of the queue's try to which it yields, or 0
}

func (w *waiter) wake() {
	select {
	case w.woken <- struct{}{}:
	default:
	}
}

// join puts a waiter at the end of a queue of each key. It must try afterwards.
func (t *waitQueues) join(w *waiter, keys [][]byte, id commands.QueueID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for nth, name := range keys {
		if commands.InvalidKey(name) { // it will never exist
			continue
		}
		q := t.queue(name, id)
		if last := q.places.Back(); last != nil && last.Value.(*place).waiter == w { // the key is repeated
			continue
		}
		p := &place{waiter: w, nth: nth, queue: q}
		p.element = q.places.PushBack(p)
		w.places = append(w.places, p)
	}
}

func (t *waitQueues) queue(name []byte, id commands.QueueID) *waitQueue {
	k := t.keys[string(name)]
	if k == nil {
		k = &waitKey{name: []byte(string(name)), queues: map[commands.QueueID]*waitQueue{}}
		t.keys[string(name)] = k
	}
	if k.queues[id] == nil {
		k.queues[id] = &waitQueue{key: k, id: id, yielding: map[*place]bool{}}
	}
	return k.queues[id]
}

// begin starts a try, and returns the positions of the keys whose wakeup the waiter has. It
// returns nil if the waiter has none or must yield; it is then woken again.
func (t *waitQueues) begin(w *waiter) (wakeups []int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if w.yield() {
		return nil
	}
	for _, p := range w.places {
		p.awaits = 0
		if q := p.queue; q.wakeup == p {
			p.trying, q.due = true, false
			q.begun++
			wakeups = append(wakeups, p.nth)
		}
	}
	return wakeups
}

// yield lets earlier waiters go first. A try could pop from any key before the last one that has woken this
// waiter. So yield gives a wakeup to each queue of those keys in which another waiter is ahead. It reports
// whether this waiter must wait, because one of them may still find an element.
func (w *waiter) yield() (waits bool) {
	beforeWakeup := false
	for _, p := range slices.Backward(w.places) {
		q := p.queue
		beforeWakeup = beforeWakeup || q.wakeup == p
		if !beforeWakeup || q.places.Front() == p.element {
			continue
		}
		if p.awaits == 0 {
			p.awaits, q.due = q.begun+1, true
			q.offerWakeup()
		}
		if q.lastEmpty < p.awaits {
			q.yielding[p] = true
			waits = true
		}
	}
	return waits
}

// foundNothing ends a try. versions are those that it saw, one for each key, or nil if they are unknown.
func (t *waitQueues) foundNothing(w *waiter, versions []uint64) {
	var starts []func()
	t.mu.Lock()
	for _, p := range w.places {
		q, k := p.queue, p.queue.key
		if p.trying {
			p.trying, q.wakeup = false, nil
			q.releaseYielding()
			q.offerWakeup()
		}
		if q.wakeup != nil || k.cancel != nil {
			continue
		}
		if versions != nil && len(k.queues) == 1 { // it saves a Wait that would end at once
			k.version = versions[p.nth]
		}
		ctx, cancel := context.WithCancel(guard.With(context.Background(), w.caller))
		k.cancel = cancel
		version := k.version
		starts = append(starts, func() { t.startWait(ctx, k, version) })
	}
	t.mu.Unlock()
	for _, start := range starts {
		start()
	}
}

// releaseYielding wakes the waiters that have yielded to the queue. It is called after a try has found nothing.
func (q *waitQueue) releaseYielding() {
	q.lastEmpty = q.begun
	for p := range q.yielding {
		p.waiter.wake()
	}
	clear(q.yielding)
}

func (q *waitQueue) offerWakeup() {
	if q.due && q.wakeup == nil {
		q.wakeup = q.places.Front().Value.(*place)
		q.wakeup.waiter.wake()
	}
}

// startWait asks the key's leader to report when the key's version may differ from seen, and then wakes the
// key's queues. It does not block, and the wait ends with ctx.
func (t *waitQueues) startWait(ctx context.Context, k *waitKey, seen uint64) {
	t.store.StartWait(ctx, k.name, seen, func(changed bool, version uint64, err *kvpb.ErrorDetail) {
		switch {
		case ctx.Err() != nil:
		case err != nil:
			t.failures.Add(1)
			pause := max(waitPause, time.Duration(err.RetryAfterMs)*time.Millisecond)
			time.AfterFunc(pause+rand.N(pause), func() { t.wake(k, seen) })
		case changed:
			t.wake(k, version)
		default:
			go t.startWait(ctx, k, seen)
		}
	})
}

// wake ends the Wait of a key.
func (t *waitQueues) wake(k *waitKey, version uint64) {
	t.mu.Lock()
	cancel := k.cancel
	k.cancel, k.version = nil, version
	for _, q := range k.queues {
		q.due = true
		q.offerWakeup()
	}
	t.mu.Unlock()
	cancel()
}

// leave removes a waiter from its queues, and passes its wakeups on.
func (t *waitQueues) leave(w *waiter) {
	var cancels []context.CancelFunc
	t.mu.Lock()
	for _, p := range w.places {
		q, k := p.queue, p.queue.key
		q.places.Remove(p.element)
		delete(q.yielding, p)
		if q.wakeup == p {
			q.wakeup, q.due = nil, true
		}
		if q.places.Len() > 0 {
			q.offerWakeup()
			continue
		}
		delete(k.queues, q.id)
		if len(k.queues) > 0 {
			continue
		}
		delete(t.keys, string(k.name))
		if k.cancel != nil {
			cancels = append(cancels, k.cancel)
		}
	}
	w.places = nil
	t.mu.Unlock()
	for _, cancel := range cancels {
		cancel()
	}
}

// countKeys is how many keys have waiters.
func (t *waitQueues) countKeys() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return int64(len(t.keys))
}
