package coord

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/router/client"
)

var errSuperseded = fmt.Errorf("%w: it has been released or resumed meanwhile", ErrLost)

// Resume continues a lock or leadership whose claim has ended with [ErrLapsed]. It waits until the cluster answers or ctx
// ends. If the key still belongs to the claim, no other process has had it, and Resume returns a new claim with the same
// fence. Otherwise the error matches [ErrLost].
//
// A claim must end during a long outage, because its process cannot tell that from being cut off. The cluster keeps the key
// until 10 s after the outage, so a holder that calls Resume goes before all waiters. Releasing either claim releases both.
//
// Resume returns a valid claim itself, and the error of one that has ended for another reason. A registration cannot be
// resumed: use [StayRegistered].
func (c *Claim) Resume(ctx context.Context) (*Claim, error) {
	switch err := c.Err(); {
	case err == nil:
		return c, nil
	case !errors.Is(err, ErrLapsed) || c.owner == nil:
		return nil, err
	}
	for c.successor.Load() == nil {
		next, err := c.tryResume(ctx)
		switch {
		case err == nil, errors.Is(err, ErrLost):
			return next, err
		case !mayPass(err):
			return nil, fmt.Errorf("coord: resume %q: %w", c.key, err)
		case !pause(ctx, retryPause()):
			return nil, fmt.Errorf("coord: resume %q: %w", c.key, gaveUp(ctx, err))
		}
	}
	return nil, errSuperseded
}

func (c *Claim) tryResume(ctx context.Context) (*Claim, error) {
	writing, cancel := context.WithTimeout(ctx, c.options.validity()/2) // The other half remains for the first renewal.
	defer cancel()
	sent := time.Now()
	w, err := c.kv.Expire(writing, c.key, client.Lease(c.options.TTL), c.ifOwn())
	if err != nil {
		return nil, err
	}
	if !w.Applied {
		return nil, lossOf(w)
	}
	next := &Claim{kv: c.kv, key: c.key, options: c.options, owner: c.owner}
	next.begin(ctx, sent, c.fence)
	if !c.successor.CompareAndSwap(nil, next) {
		next.end(errSuperseded)
		return nil, errSuperseded
	}
	return next, nil
}
