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

// contender tries to take a lock, by creating the lock's key with a value that no other process uses. It takes the
// lock at most once.
type contender struct {
	claim *Claim
	// uncertain is set after a write with an unknown outcome. The key may then have this contender's value, although
	// the contender does not hold the lock yet.
	uncertain bool
	// seen is the version that the key had when the last attempt found it held by another process.
	seen uint64
}

// contend takes an exclusive claim on a key. If the key is held, it waits, or returns ErrHeld if the argument wait is
// false.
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

// waitAndTry continues after a failed attempt, given that attempt's error. If the key is held, it tries again after
// each removal of the key. Otherwise it pauses and tries once.
func (c *contender) waitAndTry(ctx context.Context, last error) error {
	if !errors.Is(last, ErrHeld) {
		if !pause(ctx, retryPause()) {
			return gaveUp(ctx, last)
		}
		return c.try(ctx)
	}
	// One watch serves all attempts. It first reports the key's current state, so a release before the watch began is
	// not missed.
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

// try makes one attempt to take the key. It returns nil if the claim has begun.
func (c *contender) try(ctx context.Context) error {
	w, err := c.put(ctx, client.IfAbsent())
	if err == nil && !w.Applied && w.Previous != nil && bytes.Equal(w.Previous.Value, c.claim.owner) {
		// An earlier attempt has created the key, and it is not known when its TTL began. Write the key again to
		// restart the TTL.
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

// put writes the key, and begins the claim if that succeeds in time.
func (c *contender) put(ctx context.Context, condition client.WriteOption) (client.Write, error) {
	claim, sent := c.claim, time.Now()
	// Allow the write only half of the claim's validity, so that the other half remains for the first renewal.
	writing, cancel := context.WithTimeout(ctx, claim.options.validity()/2)
	defer cancel()
	w, err := claim.kv.Put(writing, claim.key, claim.owner, client.TTL(claim.options.TTL), condition)
	switch {
	case err != nil && !errors.Is(err, client.ErrRefused):
		c.uncertain = true
	case err == nil && w.Applied:
		claim.begin(ctx, sent, w.Version)
	}
	return w, err
}

// withdraw removes the key that a failed attempt may have created, so that other processes need not wait until the
// key expires.
func (c *contender) withdraw(ctx context.Context) {
	if !c.uncertain {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	_, _ = c.claim.kv.Delete(ctx, c.claim.key, client.IfValue(c.claim.owner)) // if this fails, the key expires by itself
}

// mayPass reports whether another attempt can succeed after the given error.
func mayPass(err error) bool {
	return errors.Is(err, client.ErrTemporary) || errors.Is(err, client.ErrUnknown)
}

// gaveUp returns the error for a wait whose context has ended. It quotes the last failure without wrapping it,
// so that errors.Is does not report the final error as temporary.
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
