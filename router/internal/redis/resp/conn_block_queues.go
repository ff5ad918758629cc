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
	bytes budget.Shared // the memory of blocked commands and their queue entries

	blocked    atomic.Int64 // the number of blocked clients, whose first attempt has found nothing
	emptyTries atomic.Int64 // how often a blocked client was woken and found nothing
	failures   atomic.Int64 // how many Wait requests to the stores have failed
	abandoned  atomic.Int64 // how many blocking commands took an element while their client left

	mu   sync.Mutex
	keys map[string]*waitKey
}

type waitKey struct {
	name    []byte
	queues  map[commands.QueueID]*waitQueue
	version uint64
	cancel  context.CancelFunc // cancels the key's Wait request; nil if none is in flight
}

type waitQueue struct {
	key    *waitKey
	id     commands.QueueID
	places list.List
	due    bool   // the key may have changed since the last wakeup began
	wakeup *place // the entry of the waiter whose turn it is to retry, or nil

	begun     int64           // counts the retries that this queue's wakeups have started
	lastEmpty int64           // the sequence number of the last retry that found nothing
	yielding  map[*place]bool // the waiters to wake when a retry of this queue finds nothing
}

// waiter is a blocked command. It has at most one attempt in flight, which answers all wakeups that it had received
// when the attempt began.
type waiter struct {
	caller *guard.Caller // the user who is charged for the waiter's Wait requests
	places []*place
	woken  chan struct{} // signaled when the waiter is woken; its capacity is 1
}

// place is the entry of one waiter in one queue.
type place struct {
	waiter  *waiter
	nth     int // the position of the queue's key among the command's keys
	queue   *waitQueue
	element *list.Element
	trying  bool // the waiter's attempt in flight is in response to this queue's wakeup
	// awaits is the sequence number of a retry by another waiter in this queue, which must go before this waiter. It
	// is 0 if there is no such retry.
	awaits int64
}

func (w *waiter) wake() {
	select {
	case w.woken <- struct{}{}:
	default:
	}
}

// join puts a waiter at the end of a queue of each key. The caller must then try the command, so that no earlier
// write is missed.
func (t *waitQueues) join(w *waiter, keys [][]byte, id commands.QueueID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for nth, name := range keys {
		if commands.InvalidKey(name) { // an invalid key will never exist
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

// begin starts an attempt of the blocked command, and returns the positions of the keys that have woken the waiter.
// It returns nil if no key has, or if earlier waiters must go first. The waiter is then woken again later.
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

// yield lets earlier waiters go first. A command pops from its first non-empty key, which may come before the keys
// that have woken this waiter. For each such earlier key, the method wakes the key's queue if another waiter is ahead
// there. It returns true if this waiter must wait, because one of those other waiters may still find an element.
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

// foundNothing ends an attempt that has found no element. The last argument holds the version that the attempt saw
// for each key, or is nil if the versions are unknown.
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
		if versions != nil && len(k.queues) == 1 { // Recording the version avoids a Wait request that would return at once.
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

// releaseYielding wakes the waiters that have let this queue's first waiter go before them. It is called after an
// attempt has found nothing.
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

// startWait asks the key's leader to report when the key's version may differ from the given version, and then wakes
// the key's queues. It does not block, and the wait ends with ctx.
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

// wake is called when a key's Wait request has ended. It records the key's version, and wakes each queue of the key.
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

// leave removes a waiter from its queues. Where it was this waiter's turn to retry, the next waiter is woken instead.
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
