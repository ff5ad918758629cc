package client

import (
	"context"
	"slices"
	"sync"
	"time"
)

// hotKeys lets the calls of Transact that conflict on a key run one at a time, first come first served. Otherwise the
// calls keep invalidating each other's reads, and the calls that have failed most back off longest.
//
// A call joins a key's queue after its first conflict. If the key already has a queue, the call joins it instead of
// trying its first commit. The queue decides only which call runs: the commit still compares all that was read. A
// call waits only for a part of its timeout and then runs out of turn, so a stuck or nested call cannot block it for
// good.
type hotKeys struct {
	mu   sync.Mutex
	keys map[string]*hotKey // the keys on which a call has its turn, or waits for it
}

type hotKey struct {
	key string
	// turn is a lock that holds an element while a call has its turn. It is fair, because Go wakes blocked senders in
	// order.
	turn  chan struct{}
	calls int // how many calls have or await a turn; guarded by hotKeys.mu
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

// turns holds the hot keys on which one call of Transact currently has its turn.
type turns struct {
	keys *hotKeys
	held []*hotKey
}

// await waits until it is this call's turn on each of the keys, and reports whether that happened in time. It returns
// false if there are no keys. The keys must be sorted, so that two calls cannot deadlock.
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
