package coord

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/router/client"
)

// Mutex is a distributed lock. All processes that use the same key exclude each other, and so do goroutines that
// share one Mutex. The lock is not reentrant.
//
// While the lock is held, the key contains a random ID that identifies the holder.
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

// NewFairMutex returns a lock that is granted in order of arrival. It does not contact the cluster. Each waiter
// writes a key under "<key>/waiters/", so the user needs read and write permission on that prefix too.
//
// It is safe to use the same key with [NewMutex] as well. The two locks exclude each other, and [Claim.Fence] keeps
// increasing across both. But the lock from NewMutex jumps the queue.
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
