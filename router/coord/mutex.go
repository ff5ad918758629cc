package coord

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/router/client"
)

// Mutex is a lock on one key, among all processes that use that key. It is safe for concurrent
// use: goroutines that share a Mutex exclude each other as processes do. It is not reentrant.
//
// The key's value is a random ID of the holder's claim.
type Mutex struct {
	kv      *client.Client
	key     string
	options Options
	fair    bool
}

// NewMutex returns a lock on the given key, without contacting the cluster. The lock has no queue. At each release,
// all waiters try to take it and any of them may win. If many processes compete, use [NewFairMutex] instead.
func NewMutex(kv *client.Client, key string, o Options) *Mutex {
	return &Mutex{kv: kv, key: key, options: o}
}

// NewFairMutex returns a lock that waiters get in the order of their arrival. It does not contact the cluster. Each
// waiter writes a key under "<key>/waiters/", so the user needs read and write permission on that prefix too.
//
// A fair mutex and a plain one from [NewMutex] may use the same key. They then exclude each other and share one
// sequence of fencing numbers, but the plain mutex jumps the queue.
func NewFairMutex(kv *client.Client, key string, o Options) *Mutex {
	return &Mutex{kv: kv, key: key, options: o, fair: true}
}

// Lock waits until it gets the lock or ctx ends, even during outages. The end of ctx does not release the lock: call
// [Claim.Release].
func (m *Mutex) Lock(ctx context.Context) (*Claim, error) {
	return m.acquire(ctx, rand.Text(), true)
}

// TryLock makes one attempt, and returns [ErrHeld] if the lock has a holder. A fair mutex also returns ErrHeld if it
// has a waiter.
func (m *Mutex) TryLock(ctx context.Context) (*Claim, error) {
	return m.acquire(ctx, rand.Text(), false)
}

// acquire takes the lock by writing the owner's ID to the lock's key. Each call must use a different ID.
func (m *Mutex) acquire(ctx context.Context, owner string, wait bool) (claim *Claim, err error) {
	o := m.options.withDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}
	if m.key == "" {
		return nil, errNoKey
	}
	if m.fair {
		claim, err = queue{kv: m.kv, lock: m.key, options: o}.acquire(ctx, []byte(owner), wait)
	} else {
		claim, err = contend(ctx, m.kv, m.key, []byte(owner), o, wait)
	}
	if err != nil && !errors.Is(err, ErrHeld) {
		return nil, fmt.Errorf("coord: claim %q: %w", m.key, err)
	}
	return claim, err
}
