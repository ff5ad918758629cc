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
	failure atomic.Pointer[error]     // of the last renewal, if it failed

	// owner is the key's value if that is unique to this claim. Otherwise owner is nil, and the claim recognizes
	// its record by version. Only the goroutine of keep may use version until stopped is closed.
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

// Context ends when the claim does, with [Claim.Err] as its cause. Pass it to the work that the
// claim protects. It has the values of the context that made the claim, but not its deadline.
func (c *Claim) Context() context.Context { return c.ctx }

// Err is nil while the claim is valid, and then matches [ErrLost] or [ErrReleased]. It reads the
// clock, so after a pause of the process it knows of the loss before the context does.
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
		return client.Compare(c.key, client.IfVersion(1)) // below the version of any record
	}
	return client.Compare(c.key, client.IfValue(c.owner))
}

// Release ends the claim and then removes its key, unless that belongs to a successor. It goes on for
// up to a second after ctx has ended, so it can be deferred with the context of the work. After an
// error the key expires by itself. Release may be called again, and on a lost claim.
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

// forCleanup returns a context that lasts cleanupTimeout longer than ctx, counted from now at the earliest.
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
	// Renewals would otherwise join the trace that took the claim, for as long as the claim lasts.
	ctx := trace.ContextWithSpanContext(c.ctx, trace.SpanContext{})
	if c.owner == nil {
		ctx = context.WithoutCancel(ctx) // Release needs the version that this write creates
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
