package client

import (
	"context"
	"slices"
	"sync"
	"time"
)

// hotKeys makes a client's Transact calls take turns if they conflict on a key. Each such key has a queue, which is
// served in order of arrival. Otherwise the calls would keep invalidating each other's reads, and the growing backoff
// would starve the oldest calls.
//
// A call joins a key's queue after its first conflict. If the queue already exists, the call joins without trying to
// commit first.
//
// The queue is only an optimization, because each commit still checks its reads. A call stops waiting after three
// quarters of its remaining time, so one stuck call cannot block the others forever.
type hotKeys struct {
	mu   sync.Mutex
	keys map[string]*hotKey // the keys that currently have a queue of Transact calls
}

type hotKey struct {
	key string
	// lock lets one Transact call at a time work on the key. Sending to the channel
	// takes the lock. The lock is fair, because Go wakes blocked senders in order.
	lock chan struct{}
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
		k = &hotKey{key: key, lock: make(chan struct{}, 1)}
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

// keyLocks holds the locks of one Transact call. A client has an in-memory lock for each contended key, so
// that its Transact calls take turns on that key. These locks do not affect other clients.
type keyLocks struct {
	keys *hotKeys
	held []*hotKey
}

// await waits until it is this Transact call's turn on all the given keys, by taking each key's in-memory lock. If
// "patience" runs out, it releases all locks. It reports whether the call now holds any lock. The keys must be
// sorted, so that two calls cannot deadlock.
func (t *keyLocks) await(ctx context.Context, keys []string, patience time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for _, key := range keys {
		k := t.keys.join(key)
		select {
		case k.lock <- struct{}{}:
			t.held = append(t.held, k)
		case <-ctx.Done():
			t.keys.leave(k)
			t.end()
			return false
		}
	}
	return len(t.held) > 0
}

func (t *keyLocks) end() {
	for _, k := range t.held {
		<-k.lock
		t.keys.leave(k)
	}
	t.held = nil
}
