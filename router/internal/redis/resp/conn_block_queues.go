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

// waitQueues decides which blocked client retries its command, and when (C19).
//
// The blocked clients, called waiters, stand in queues for each of their keys. For each key the router sends one Wait
// request, which the shard's leader answers when the key may have changed. Every queue of the key is then marked as
// due, and wakes its first waiter:
//
//   - If that waiter finds nothing, the others would not either, so the queue waits for the next change.
//   - If that waiter leaves, with or without an element, the queue wakes the next waiter.
//
// A command such as "BLPOP k1 k2" pops from k1 if it can, even if it was woken for k2. For fairness, it first lets
// the earlier waiters for k1 retry, until one of them finds nothing. A waiter only ever waits for earlier ones, so
// there is no deadlock.
//
// Two rules ensure that no write is missed:
//
//   - A waiter joins its queues before its first attempt, so a change during that attempt wakes it.
//   - A Wait request carries a version of the key, and the leader answers at once if the key has changed since. Every
//     queue has either tried this version or a newer one, or is already due for a retry.
//
// The mutex guards all keys, queues and queue entries. No request is started while the mutex is held.
type waitQueues struct {
	store Store
	bytes budget.Shared // the memory of blocked commands and their queue entries

	blocked    atomic.Int64 // the number of clients that are waiting in a blocking command
	emptyTries atomic.Int64 // how often a blocked client was woken and found nothing
	failures   atomic.Int64 // how many Wait requests to the stores have failed
	abandoned  atomic.Int64 // how many blocking commands popped an element just as their client disconnected

	mu   sync.Mutex
	keys map[string]*waitKey
}

type waitKey struct {
	name    []byte
	queues  map[commands.QueueID]*waitQueue
	version uint64
	// cancel cancels the request that waits at the shard's leader for the key to change. It is nil if no such request
	// is in flight.
	cancel context.CancelFunc
}

type waitQueue struct {
	key    *waitKey
	id     commands.QueueID
	places list.List
	// due is set if the first blocked client in the queue must retry, because the key may have changed since the last
	// retry began.
	due    bool
	wakeup *place // the queue entry of the blocked client whose turn it is to retry, or nil

	// begun counts how often this queue has let a blocked command retry. The count also serves as the number of the
	// latest retry.
	begun int64
	// The queue numbers the retries of its blocked commands from 1. lastEmpty is the number of the latest retry that
	// found no element.
	lastEmpty int64
	// For fairness, a blocked client may have to let the clients ahead of it retry first. "yielding" holds the
	// clients that wait for this reason. They are woken as soon as a retry in this queue finds no element.
	yielding map[*place]bool
}

// waiter represents a blocked command in the queues of its keys. The command runs one retry at a time. If several of
// its keys change before the next retry begins, the command is still retried only once.
type waiter struct {
	// caller identifies the blocked command's user. The router acts as this user when it waits for the command's keys
	// to change.
	caller *guard.Caller
	places []*place
	woken  chan struct{} // signaled when the waiter is woken; its capacity is 1
}

// place is the entry of one blocked command in the queue for one of its keys.
type place struct {
	waiter  *waiter
	nth     int // the position of the queue's key among the command's keys
	queue   *waitQueue
	element *list.Element
	trying  bool // the blocked command is being retried now, because this queue has woken it
	// The field "awaits" is nonzero while this blocked client lets the clients ahead of it retry first. If "awaits" is
	// 5, this client may go on once retry 5 or a later one has found no element.
	awaits int64
}

func (w *waiter) wake() {
	select {
	case w.woken <- struct{}{}:
	default:
	}
}

// join appends a blocked command to a queue for each of its keys. A write from before this call might not wake the
// command. So the caller must try the command once after joining.
func (t *waitQueues) join(w *waiter, keys [][]byte, id commands.QueueID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for nth, name := range keys {
		if commands.InvalidKey(name) { // Do not wait for an invalid key, because it can never exist.
			continue
		}
		q := t.queue(name, id)
		// Skip a key that the command names twice.
		if last := q.places.Back(); last != nil && last.Value.(*place).waiter == w {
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

// begin is called when a blocked command wants to retry. It returns the indexes of the command's keys that may have
// changed. It returns nil if there are none, or if clients that blocked earlier must retry first. The command must
// then wait until it is woken again.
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

// yield keeps this blocked client from taking an element ahead of clients that have waited longer. For example,
// "BLPOP k1 k2" pops from k1 if it can, even if it was woken for k2. So if other clients are ahead in the queue for
// k1, yield makes them retry first. It returns true if this client must still wait for them.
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

// foundNothing records that a blocked command was tried and found no element, and resumes waiting for its keys to
// change. The last argument holds the version that the command saw for each key, or is nil if the versions are
// unknown.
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
		// The request below waits until the key's version differs from k.version. Set k.version to the version that
		// the command has just seen, so that the request does not return at once. But keep the old version if other
		// queues wait on the same key. Their clients must still be woken for the new version.
		if versions != nil && len(k.queues) == 1 {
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

// releaseYielding is called when the first blocked client in the queue has retried and found no element. It wakes the
// clients that have postponed their own retry to let that client go first.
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

// startWait asks the leader of the key's shard to answer once the key's version may differ from the given one. The
// answer wakes the clients that are blocked on the key. The call does not block, and ctx cancels the request.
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

// wake is called when a key may have changed. It records the key's version, and wakes the first blocked client in
// each of the key's queues.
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

// leave removes a blocked client from the queues of its keys. If it was that client's turn to retry in a queue, the
// next client in the queue is woken.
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
