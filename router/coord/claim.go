package coord

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/miruvor/miruvor/router/client"
)

var (
	// ErrLost means that a claim has ended because its key was removed or overwritten, or could not be renewed in
	// time. Test for it with errors.Is.
	ErrLost = errors.New("coord: the claim is lost")
	// ErrLapsed is the kind of ErrLost that says that a claim could not be renewed in time. The key may still belong to
	// the claim: see [Claim.Resume].
	ErrLapsed = fmt.Errorf("%w: it was not renewed", ErrLost)
	// ErrReleased is the error of a claim after Release.
	ErrReleased = errors.New("coord: the claim is released")

	errRemoved  = fmt.Errorf("%w: its key was removed", ErrLost)
	errReplaced = fmt.Errorf("%w: another process has written its key", ErrLost)
)

// Claim is a process's hold on a key, as returned by Lock, Campaign and Register. The key has a TTL, which the claim
// renews in the background. Once a claim is released or lost, it has ended for good, but [Claim.Resume] can continue
// it after an outage. A Claim is safe for concurrent use.
//
// If renewals fail, the claim ends at least Options.Margin before its key expires. The claim counts its time from
// when it sent the last successful write. The store starts the TTL later, on receiving that write. So the guarantee
// holds despite network delays, and needs no synchronized clock on the client.
//
// Renewals and the release apply only if the key still belongs to this claim. If they arrive late, they cannot affect
// the key's next holder.
type Claim struct {
	kv      *client.Client
	key     []byte
	options Options
	fence   uint64

	ctx     context.Context
	end     context.CancelCauseFunc
	renewed atomic.Pointer[time.Time] // renewed is when the last successful write or renewal of the key was sent.
	failure atomic.Pointer[error]     // the error of the last renewal, or nil if it succeeded
	// successor is the claim that Resume has returned. Release sets it to the claim itself, which rules out a later one.
	successor atomic.Pointer[Claim]

	// Each renewal checks that the key still belongs to this claim, in one of two ways:
	//   - For a lock or an election, the key must hold the unique value in c.owner.
	//   - For a claim from Register, c.owner is nil, and the key's version must equal c.version.
	//
	// The renewing goroutine closes c.stopped when it exits. Until then, no other goroutine may use c.version.
	owner   []byte
	version uint64
	stopped chan struct{}
	// value and expiry are what a claim from Register has last written. They are guarded like c.version.
	value  []byte
	expiry time.Time
}

// begin makes the claim valid, and starts the goroutine that renews its TTL. Call it once the claim's key has been
// written. "sent" is when that write was sent, and "version" is the key's resulting version.
func (c *Claim) begin(ctx context.Context, sent time.Time, version uint64) {
	c.ctx, c.end = context.WithCancelCause(context.WithoutCancel(ctx))
	c.fence, c.version = version, version
	c.renewed.Store(&sent)
	c.stopped = make(chan struct{})
	go c.keep()
}

// Context returns a context that ends when the claim does, with [Claim.Err] as its cause. Pass it to the work that
// the claim protects. It inherits the values of the context given to Lock, Campaign or Register, but not that
// context's deadline.
func (c *Claim) Context() context.Context { return c.ctx }

// Err returns nil while the claim is valid, and afterwards an error that matches [ErrLost] or [ErrReleased]. Err
// checks the clock on each call, whereas [Claim.Context] waits for a timer. So Err notices a loss sooner when the
// process resumes from a pause.
func (c *Claim) Err() error {
	if c.ctx.Err() == nil && c.remaining() <= 0 {
		c.lapse()
	}
	return context.Cause(c.ctx)
}

// lapse ends a claim whose time is up.
func (c *Claim) lapse() {
	cause := fmt.Errorf("%w for %v", ErrLapsed, c.options.validity())
	if failure := c.failure.Load(); failure != nil {
		cause = fmt.Errorf("%w: %w", cause, *failure)
	}
	c.end(cause)
}

// remaining returns how long the claim stays valid without another renewal. It measures the elapsed time on both the
// monotonic clock and the wall clock, and takes the larger result. Neither is safe alone: the monotonic clock stops
// while a machine is suspended, and the wall clock can be set back.
func (c *Claim) remaining() time.Duration {
	renewed, now := *c.renewed.Load(), time.Now()
	return c.options.validity() - max(now.Sub(renewed), now.Round(0).Sub(renewed.Round(0)))
}

// Fence returns the claim's fencing number. Each new claim on a key gets a higher number, and keeps it for as long as
// the claim lasts.
//
// Send the number with each request to the resource that the lock protects. The resource must remember the highest
// number so far, and refuse requests with a lower one.
func (c *Claim) Fence() uint64 { return c.fence }

// Held returns a condition that lets a transaction succeed only while this claim still holds its key. The condition
// does not rely on clocks. It works for locks and elections; for a claim from [Register] it is always false.
//
// Use it in Txn.If, or pass it to [client.Tx.Require]. The transaction may use any keys, but is cheapest if they
// share a hash tag with the claim's key.
func (c *Claim) Held() client.Comparison {
	if c.owner == nil {
		// A claim without an owner comes from the function Register, and is not a lock: any process may overwrite its
		// key. So return a condition that is always false. No record ever has version 1.
		return client.Compare(c.key, client.IfVersion(1))
	}
	return client.Compare(c.key, client.IfValue(c.owner))
}

// Release ends the claim and then removes the key, unless the key now belongs to another claim. It keeps trying for
// up to a second after ctx has ended, so "defer claim.Release(ctx)" works even if ctx is cancelled. If Release fails,
// the key expires by itself. It is safe to call Release twice, or on a lost claim.
func (c *Claim) Release(ctx context.Context) error {
	c.successor.CompareAndSwap(nil, c)
	if next := c.successor.Load(); next != c {
		return next.Release(ctx)
	}
	ctx, cancel := forCleanup(ctx)
	defer cancel()
	c.end(ErrReleased)
	select {
	case <-c.stopped:
	case <-ctx.Done():
		return fmt.Errorf("coord: release %q: %w", c.key, context.Cause(ctx))
	}
	w, err := c.kv.Delete(ctx, c.key, c.ifOwn())
	if err == nil && c.adoptCopy(w) {
		_, err = c.kv.Delete(ctx, c.key, c.ifOwn())
	}
	if err != nil {
		return fmt.Errorf("coord: release %q: %w", c.key, errors.Join(err, context.Cause(ctx)))
	}
	return nil
}

// cleanupTimeout is the extra time allowed for deleting a claim's key after the caller's context has ended.
const cleanupTimeout = time.Second

// forCleanup returns a context that outlives ctx by cleanupTimeout. If ctx has already ended, the timeout counts from
// now.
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

// renew restarts the TTL of the claim's key. The KV client retries that write for as long as the claim is still
// valid.
func (c *Claim) renew() error {
	// Drop the span from the context. Otherwise all renewals would be added to the trace of the call that took the
	// claim.
	ctx := trace.ContextWithSpanContext(c.ctx, trace.SpanContext{})
	if c.owner == nil {
		// Let the renewal finish even if the claim ends meanwhile. A claim without an owner recognizes its key only
		// by the version, which each renewal changes. Without the new version, Release could not delete the key.
		ctx = context.WithoutCancel(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, c.remaining())
	defer cancel()
	w, err := c.kv.Expire(ctx, c.key, client.Lease(c.options.TTL), c.ifOwn())
	if err == nil && c.adoptCopy(w) {
		w, err = c.kv.Expire(ctx, c.key, client.Lease(c.options.TTL), c.ifOwn())
	}
	switch {
	case c.owner == nil && errors.Is(err, client.ErrUnknown):
		return fmt.Errorf("%w: the version of its key is unknown: %w", ErrLost, err)
	case err != nil:
		return err
	case !w.Applied:
		return lossOf(w)
	}
	c.version, c.expiry = w.Version, w.Expiry
	return nil
}

// lossOf explains a renewal that was not applied.
func lossOf(w client.Write) error {
	if w.Previous == nil {
		return errRemoved
	}
	return errReplaced
}

// adoptCopy takes over the key's version if a write has failed only because that has changed, as it does when a
// namespace is spread. Another process would also have changed the expiry.
func (c *Claim) adoptCopy(w client.Write) bool {
	found := w.Previous
	if c.owner != nil || w.Applied || found == nil || !found.Expiry.Equal(c.expiry) || !bytes.Equal(found.Value, c.value) {
		return false
	}
	c.version = found.Version
	return true
}
