package client

import (
	"context"
	"slices"
	"sync"
	"time"
)

// hotKeys queues a client's Transact calls that conflict on a key, so that they run one at a time, in order of
// arrival. Without the queue, the calls would keep invalidating each other's reads, and those that had failed most
// would back off longest.
//
// A call joins a key's queue after its first conflict. If the key already has a queue, the call joins it without
// trying to commit first.
//
// Correctness does not depend on the queue, because each commit still checks that its reads are unchanged. A call
// waits for at most three quarters of the time until its deadline, and then runs anyway. So a stuck or nested call
// cannot block the others forever.
type hotKeys struct {
	mu   sync.Mutex
	keys map[string]*hotKey // the keys that currently have a queue of Transact calls
}

type hotKey struct {
	key string
	// turn is the lock that lets one Transact call at a time work on the key. A call locks it by sending to the
	// channel. The lock is fair, because Go wakes blocked senders in order.
	turn chan struct{}
	// This counts the Transact calls that are working on the key or waiting for their turn. It is guarded by
	// hotKeys.mu.
	calls int
}

func (h *hotKeys) anyOf(keys []string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(keys, func(key string) bool { return h.keys[key] != nil })
}

func (h *hotKeys) join(key string) *hotKey {
	h.mu.Lock()
	defer h.mu.Unlock()
	k := h.keys[key]
	if k == nil {
		k = &hotKey{key: key, turn: make(chan struct{}, 1)}
		if h.keys == nil {
			h.keys = map[string]*hotKey{}
		}
		h.keys[key] = k
	}
	k.calls++
	return k
}

func (h *hotKeys) leave(k *hotKey) {
	h.mu.Lock()
	defer h.mu.Unlock()
	k.calls--
	if k.calls == 0 {
		delete(h.keys, k.key)
	}
}

// A client's Transact calls take turns on a contended key, by means of an in-memory lock for that key. The type turns
// lists the locks that one call holds. These locks do not affect other clients.
type turns struct {
	keys *hotKeys
	held []*hotKey
}

// await takes the in-memory lock of each key, so that this client's other Transact calls on those keys must wait. It
// returns false if the given time runs out, or if there are no keys. The keys must be sorted, so that two calls
// cannot deadlock.
func (t *turns) await(ctx context.Context, keys []string, patience time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for _, key := range keys {
		k := t.keys.join(key)
		select {
		case k.turn <- struct{}{}:
			t.held = append(t.held, k)
		case <-ctx.Done():
			t.keys.leave(k)
			t.end()
			return false
		}
	}
	return len(t.held) > 0
}

func (t *turns) end() {
	for _, k := range t.held {
		<-k.turn
		t.keys.leave(k)
	}
	t.held = nil
}
