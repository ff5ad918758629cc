package pubsub

import (
	"time"

	"github.com/miruvor/miruvor/proto/relaypb"
)

// Call is an operation that runs on all routers. One goroutine owns it.
type Call struct {
	result   *relaypb.Result
	parts    []part
	deadline time.Time
}

// part is the position of an operation in a request to one router.
type part struct {
	peer  *peer
	batch *batch
	index int
}

// Wait adds up the results of the routers that answer in time. The result's field Names may contain duplicates.
func (c *Call) Wait() *relaypb.Result {
	for _, p := range c.parts {
		r := p.wait(c.deadline)
		c.result.Count += r.GetCount()
		c.result.Names = append(c.result.Names, r.GetNames()...)
		c.result.Truncated = c.result.Truncated || r.GetTruncated()
	}
	c.parts = nil
	return c.result
}

// wait returns the operation's result from one router, or nil if that router has failed or misses the deadline.
func (p part) wait(deadline time.Time) *relaypb.Result {
	if !p.batch.released() {
		select {
		case <-p.batch.done:
		case <-p.peer.mesh.ctx.Done(): // the goroutine that sends to the peer has stopped
			return nil
		case <-time.After(time.Until(deadline)):
			p.peer.markLagging()
			return nil
		}
	}
	if p.index >= len(p.batch.results) {
		return nil
	}
	return p.batch.results[p.index]
}
