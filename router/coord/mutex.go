package coord

import (
	"context"
	"crypto/rand"

	"github.com/miruvor/miruvor/router/client"
)

// Mutex is a lock on one key, among all processes that use that key. It is safe for concurrent
// use: goroutines that share a Mutex exclude each other as processes do. It is not reentrant, and
// waiters get it in no particular order.
//
// The key's value is a random ID of the holder's claim.
type Mutex struct {
	kv      *client.Client
	key     string
	options Options
}

// NewMutex names a lock. It makes no call.
func NewMutex(kv *client.Client, key string, o Options) *Mutex {
	return &Mutex{kv: kv, key: key, options: o}
}

// Lock waits for the lock, also through outages, until ctx ends. The claim outlasts ctx: unlock
// with [Claim.Release].
func (m *Mutex) Lock(ctx context.Context) (*Claim, error) {
	return acquire(ctx, m.kv, m.key, []byte(rand.Text()), m.options, true)
}

// TryLock makes one attempt, and returns [ErrHeld] if the lock has a holder.
func (m *Mutex) TryLock(ctx context.Context) (*Claim, error) {
	return acquire(ctx, m.kv, m.key, []byte(rand.Text()), m.options, false)
}
