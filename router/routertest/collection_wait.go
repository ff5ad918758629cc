package routertest

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Waits returns how many Wait requests are open at the stores.
func (c *Cluster) Waits() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.waits)
}

// A Wait request blocks in the store until a key changes. beginWait registers such a request, so that endWait can
// cancel it by its ID. The returned context ends on that cancellation, or when the stream ends.
func (c *Cluster) beginWait(stream context.Context, id uint64) context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	ctx, cancel := context.WithCancel(stream)
	c.waits[id] = cancel
	return ctx
}

func (c *Cluster) endWait(id uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if cancel := c.waits[id]; cancel != nil {
		cancel()
		delete(c.waits, id)
	}
}

// serveWait serves a request that waits for a key to change. It responds once the key has changed, the shard refuses
// the request, or the request times out or is cancelled.
func (s *Store) serveWait(ctx context.Context, r *kvpb.Request, send func(*kvpb.Responses) error) {
	until := time.Now().Add(time.Duration(min(r.GetWait().WaitMs, r.TimeoutMs/2)) * time.Millisecond)
	answer := s.cluster.Answer(s.ID, r)
	for answer.GetWait() != nil && !answer.GetWait().Changed && ctx.Err() == nil && time.Now().Before(until) {
		awaitNextPoll(ctx)
		answer = s.cluster.Answer(s.ID, r)
	}
	s.cluster.endWait(r.GetWait().Id)
	if answer != nil {
		answer.Id = r.Id
		_ = send(&kvpb.Responses{Responses: []*kvpb.Response{answer}}) // an error only means that the stream has ended
	}
}
