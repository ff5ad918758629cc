package coord

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/miruvor/miruvor/router/client"
)

// ErrHeld is the error of TryLock if another claim has the key, or if a fair mutex has a waiter.
var ErrHeld = errors.New("coord: the key is held")

var errNoKey = errors.New("coord: the key is empty: name one")

// contender holds the state of one call that tries to take a lock. It takes the lock by creating the lock's key with
// a unique value. After a success, the contender must not be used again.
type contender struct {
	claim *Claim
	// uncertain is set if an attempt to write the lock's key had an unknown outcome. The key may then exist with this
	// contender's value, even though the attempt counts as failed.
	uncertain bool
	// "seen" is the version that the lock's key had when the contender last found the lock taken. A deletion with a
	// lower version happened before that, and so is no reason to try again.
	seen uint64
}

// contend locks a key, and returns the claim on it. If another claim holds the key, the last argument says whether to
// wait or to return ErrHeld.
func contend(ctx context.Context, kv *client.Client, key string, owner []byte, o Options, wait bool) (*Claim, error) {
	c := &contender{claim: &Claim{kv: kv, key: []byte(key), options: o, owner: owner}}
	err := c.try(ctx)
	for wait && (errors.Is(err, ErrHeld) || mayPass(err)) {
		err = c.waitAndTry(ctx, err)
	}
	if err != nil {
		c.withdraw(ctx)
		return nil, err
	}
	return c.claim, nil
}

// waitAndTry continues after a failed attempt to take the lock; "last" is that attempt's error. If the lock was held,
// waitAndTry tries again at each release, for as long as other processes win. After any other error, it pauses and
// tries once.
func (c *contender) waitAndTry(ctx context.Context, last error) error {
	if !errors.Is(last, ErrHeld) {
		if !pause(ctx, retryPause()) {
			return gaveUp(ctx, last)
		}
		return c.try(ctx)
	}
	// Watch the lock's key, and retry each time it is removed. The watch first reports the key's current state, so a
	// release before the watch began is not missed.
	holder := awaited{kv: c.claim.kv, key: c.claim.key, ttl: c.claim.options.TTL}
	for removal, err := range holder.removals(ctx) {
		if err != nil {
			return err
		}
		if removal < c.seen {
			continue
		}
		if err := c.try(ctx); !errors.Is(err, ErrHeld) {
			return err
		}
	}
	return ctx.Err()
}

// try makes one attempt to take the lock. It returns nil on success, and ErrHeld if the lock already has another
// holder.
func (c *contender) try(ctx context.Context) error {
	w, err := c.put(ctx, client.IfAbsent())
	if err == nil && !w.Applied && w.Previous != nil && bytes.Equal(w.Previous.Value, c.claim.owner) {
		// The key already holds this call's unique value, so an earlier write succeeded although it returned an
		// error. It is unknown how much of the TTL is left. Write the key again to restart the TTL.
		w, err = c.put(ctx, client.IfValue(c.claim.owner))
	}
	if err != nil || w.Applied {
		return err
	}
	c.uncertain, c.seen = false, 0
	if w.Previous != nil {
		c.seen = w.Previous.Version
	}
	return ErrHeld
}

// put writes the lock's key under the given condition. If the write is applied, the lock is taken, and a background
// goroutine starts renewing the key's TTL.
func (c *contender) put(ctx context.Context, condition client.WriteOption) (client.Write, error) {
	claim, sent := c.claim, time.Now()
	// The lock's validity starts to run out as soon as this write is sent. Let the write time out after half of the
	// validity, so that there is still time to renew the lock.
	writing, cancel := context.WithTimeout(ctx, claim.options.validity()/2)
	defer cancel()
	w, err := claim.kv.Put(writing, claim.key, claim.owner, client.Lease(claim.options.TTL), condition)
	switch {
	case err != nil && !errors.Is(err, client.ErrRefused):
		c.uncertain = true
	case err == nil && w.Applied:
		claim.begin(ctx, sent, w.Version)
	}
	return w, err
}

// withdraw cleans up when a call stops trying to take the lock. If one of its writes had an unknown outcome, the call
// may hold the lock without knowing. withdraw then deletes the key, so that other processes need not wait for it to
// expire.
func (c *contender) withdraw(ctx context.Context) {
	if !c.uncertain {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	_, _ = c.claim.kv.Delete(ctx, c.claim.key, client.IfValue(c.claim.owner)) // if this fails, the key expires by itself
}

// mayPass reports whether an error may be temporary, so that a retry can succeed.
func mayPass(err error) bool {
	return errors.Is(err, client.ErrTemporary) || errors.Is(err, client.ErrUnknown)
}

// gaveUp returns the error for a wait whose context has ended. The result wraps the context's error, but includes the
// last failure only as text. Otherwise errors.Is could match client.ErrTemporary, and the caller might retry with the
// ended context.
func gaveUp(ctx context.Context, last error) error {
	return fmt.Errorf("%w, after: %s", ctx.Err(), last.Error())
}

// retryPause returns the pause before a retry. It is random, so that processes do not all retry at once after an
// outage.
func retryPause() time.Duration { return 50*time.Millisecond + rand.N(100*time.Millisecond) }

// pause waits for the given time. It returns false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}
