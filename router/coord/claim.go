package coord

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/miruvor/miruvor/router/client"
)

var (
	// ErrLost matches the error of a claim whose key is gone or may soon be.
	ErrLost = errors.New("coord: the claim is lost")
	// ErrReleased is the error of a claim after Release.
	ErrReleased = errors.New("coord: the claim is released")

	errRemoved  = fmt.Errorf("%w: its key was removed", ErrLost)
	errReplaced = fmt.Errorf("%w: another process has written its key", ErrLost)
)

// Claim is a process's hold on a key, from Lock, Campaign or Register until it is released or
// lost. It is safe for concurrent use. A claim that has ended never becomes valid again.
//
// A store counts the TTL from when it receives a write, and the claim counts from before it sent
// that write. So the claim ends at least Options.Margin before the key expires, however long the
// write or its response took, and without comparing the clocks of two machines. A renewal whose
// outcome is unknown does not count.
//
// Every write after the first has a condition that only the claim's own record meets. So a late
// renewal or release cannot touch the key of a successor.
type Claim struct {
	kv      *client.Client
	key     []byte
	options Options
	fence   uint64

	ctx     context.Context
	end     context.CancelCauseFunc
	renewed atomic.Pointer[time.Time] // when the last successful write was sent
	failure atomic.Pointer[error]     // the error of the last renewal, or nil if it succeeded

	// owner is the key's value if that value is unique to this claim. Otherwise it is nil, and the claim recognizes
	// its record by the field version. Until the channel stopped is closed, only the goroutine that renews the key
	// may use that field.
	owner   []byte
	version uint64
	stopped chan struct{}
}

// begin starts to renew the key. Its arguments say when the first write of the key was sent, and which version that
// write created.
func (c *Claim) begin(ctx context.Context, sent time.Time, version uint64) {
	c.ctx, c.end = context.WithCancelCause(context.WithoutCancel(ctx))
	c.fence, c.version = version, version
	c.renewed.Store(&sent)
	c.stopped = make(chan struct{})
	go c.keep()
}

// Context returns a context that ends when the claim does, with [Claim.Err] as its cause. Pass it to the work that
// the claim protects. It inherits the values, but not the deadline, of the context with which the claim was taken.
func (c *Claim) Context() context.Context { return c.ctx }

// Err returns nil while the claim is valid, and afterwards an error that matches [ErrLost] or [ErrReleased]. Err
// reads the clock. After the process was paused, it therefore notices the loss sooner than [Claim.Context] does.
func (c *Claim) Err() error {
	if c.ctx.Err() == nil && c.remaining() <= 0 {
		c.lapse()
	}
	return context.Cause(c.ctx)
}

// lapse ends a claim whose time is up.
func (c *Claim) lapse() {
	cause := fmt.Errorf("%w: it was not renewed for %v", ErrLost, c.options.validity())
	if failure := c.failure.Load(); failure != nil {
		cause = fmt.Errorf("%w: %w", cause, *failure)
	}
	c.end(cause)
}

// remaining is the time until the claim is lost. It uses whichever of two clocks has advanced more, because the
// monotonic clock stops while a machine is suspended, and the wall clock can be set back.
func (c *Claim) remaining() time.Duration {
	renewed, now := *c.renewed.Load(), time.Now()
	return c.options.validity() - max(now.Sub(renewed), now.Round(0).Sub(renewed.Round(0)))
}

// Fence returns the claim's fencing number. The number is higher than that of every earlier claim on the key, and
// stays the same while the claim lasts. Send it with each request to a protected resource, which must refuse a lower
// number than it has seen.
func (c *Claim) Fence() uint64 { return c.fence }

// Held returns a transaction condition that is true only while the key belongs to this claim. The condition depends
// on no clock. The transaction may use any keys, but keys with the {tag} of the claim's key are the cheapest. The
// condition is never true for a claim of [Register], which is not exclusive.
func (c *Claim) Held() client.Comparison {
	if c.owner == nil {
		return client.Compare(c.key, client.IfVersion(1)) // never true: every record has a higher version
	}
	return client.Compare(c.key, client.IfValue(c.owner))
}

// Release ends the claim and then removes the key, unless the key now belongs to another claim. Release keeps trying
// for up to a second after ctx has ended, so it can be deferred with the context of the work. After an error the key
// expires by itself. Release may be called again, and on a lost claim.
func (c *Claim) Release(ctx context.Context) error {
	ctx, cancel := forCleanup(ctx)
	defer cancel()
	c.end(ErrReleased)
	select {
	case <-c.stopped:
	case <-ctx.Done():
		return fmt.Errorf("coord: release %q: %w", c.key, context.Cause(ctx))
	}
	if _, err := c.kv.Delete(ctx, c.key, c.ifOwn()); err != nil {
		return fmt.Errorf("coord: release %q: %w", c.key, errors.Join(err, context.Cause(ctx)))
	}
	return nil
}

// cleanupTimeout bounds the removal of a key after the caller's context has ended.
const cleanupTimeout = time.Second

// forCleanup returns a context that ends cleanupTimeout after the given context does. If the given context has
// already ended, that time counts from now.
func forCleanup(ctx context.Context) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		pause(longer, cleanupTimeout)
		cancel(ctx.Err())
	})
	return longer, func() {
		stop()
		cancel(nil)
	}
}

func (c *Claim) ifOwn() client.WriteOption {
	if c.owner == nil {
		return client.IfVersion(c.version)
	}
	return client.IfValue(c.owner)
}

// keep renews the key until the claim ends. A timer ends the claim when its validity runs out, even if a renewal
// hangs.
func (c *Claim) keep() {
	defer close(c.stopped)
	timeUp := time.AfterFunc(c.remaining(), c.lapse)
	defer timeUp.Stop()
	wait := c.options.renewAfter() - time.Since(*c.renewed.Load())
	for pause(c.ctx, wait) && c.Err() == nil {
		sent := time.Now()
		err := c.renew()
		switch {
		case errors.Is(err, ErrLost):
			c.end(err)
		case err != nil:
			c.failure.Store(&err)
			wait = retryPause()
		case c.Err() == nil:
			c.failure.Store(nil)
			c.renewed.Store(&sent)
			timeUp.Reset(c.remaining())
			wait = c.options.renewAfter() - time.Since(sent)
		}
	}
}

// renew extends the key's life. The client retries until the claim's time is up.
func (c *Claim) renew() error {
	// Drop the span from the context. Otherwise all renewals would be added to the trace of the call that took the
	// claim.
	ctx := trace.ContextWithSpanContext(c.ctx, trace.SpanContext{})
	if c.owner == nil {
		// Let the write finish even if the claim ends, because Release needs the version that this write creates.
		ctx = context.WithoutCancel(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, c.remaining())
	defer cancel()
	w, err := c.kv.Expire(ctx, c.key, client.TTL(c.options.TTL), c.ifOwn())
	switch {
	case c.owner == nil && errors.Is(err, client.ErrUnknown):
		return fmt.Errorf("%w: the version of its key is unknown: %w", ErrLost, err)
	case err != nil:
		return err
	case !w.Applied && w.Previous == nil:
		return errRemoved
	case !w.Applied:
		return errReplaced
	}
	c.version = w.Version
	return nil
}
