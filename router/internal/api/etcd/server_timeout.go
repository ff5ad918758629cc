package etcd

import (
	"context"
	"errors"
	"sync"
	"time"
)

// maxTimeouts bounds a call that keeps making progress, as a multiple of the default timeout.
const maxTimeouts = 60

// defaultTimeout is the context of a call whose client has set no deadline. Divided work takes as long as the shard's other
// tenants make it, so each sign of progress starts the timeout again (E21). Unlike that of other contexts, its deadline
// can therefore move later.
type defaultTimeout struct {
	context.Context

	timeout time.Duration
	timer   *time.Timer
	latest  time.Time

	mu       sync.Mutex
	deadline time.Time
}

type defaultTimeoutKey struct{}

func withDefaultTimeout(parent context.Context, timeout time.Duration) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(parent)
	now := time.Now()
	c := &defaultTimeout{Context: ctx, timeout: timeout, deadline: now.Add(timeout), latest: now.Add(maxTimeouts * timeout)}
	c.timer = time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	return c, func() {
		c.timer.Stop()
		cancel(nil)
	}
}

// noteProgress starts a call's default timeout again. It leaves a client's deadline alone.
func noteProgress(ctx context.Context) {
	c, ok := ctx.Value(defaultTimeoutKey{}).(*defaultTimeout)
	if !ok {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timer.Stop() {
		left := min(c.timeout, time.Until(c.latest))
		c.deadline = time.Now().Add(left)
		c.timer.Reset(left)
	}
}

func (c *defaultTimeout) Deadline() (time.Time, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.deadline, true
}

func (c *defaultTimeout) Err() error {
	err := c.Context.Err()
	if err != nil && errors.Is(context.Cause(c.Context), context.DeadlineExceeded) {
		return context.DeadlineExceeded
	}
	return err
}

func (c *defaultTimeout) Value(key any) any {
	if key == (defaultTimeoutKey{}) {
		return c
	}
	return c.Context.Value(key)
}
