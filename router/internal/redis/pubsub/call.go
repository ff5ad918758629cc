package pubsub

import (
	"time"

	"github.com/miruvor/miruvor/proto/relaypb"
)

// Call is an operation, such as publishing a message, that is in progress on several routers. One goroutine owns it.
type Call struct {
	result   *relaypb.Result
	parts    []part
	deadline time.Time
}

// part tracks the operation of a [Call] on its way to one other router.
// Operations are sent in batches, so the part holds a batch and the operation's index in it.
type part struct {
	peer  *peer
	batch *batch
	index int
}

// Wait waits for the other routers until the call's deadline, and adds up the results that have arrived. Lists of
// channel names are concatenated, so a name appears once for each router that has returned it.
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
