package routertest

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Waits counts the Waits that the stores hold.
func (c *Cluster) Waits() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.waits)
}

// beginWait registers a Wait request. The returned context ends when the stream ends, or when endWait is called.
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

// serveWait answers a Wait when its key has changed, its shard refuses it, or it has timed out or been cancelled.
func (s *Store) serveWait(ctx context.Context, r *kvpb.Request, send func(*kvpb.Responses) error) {
	until := time.Now().Add(time.Duration(min(r.GetWait().WaitMs, r.TimeoutMs/2)) * time.Millisecond)
	answer := s.cluster.Answer(s.ID, r)
	for answer.GetWait() != nil && !answer.GetWait().Changed && ctx.Err() == nil && time.Now().Before(until) {
		time.Sleep(2 * time.Millisecond)
		answer = s.cluster.Answer(s.ID, r)
	}
	s.cluster.endWait(r.GetWait().Id)
	if answer != nil {
		answer.Id = r.Id
		_ = send(&kvpb.Responses{Responses: []*kvpb.Response{answer}}) // an error only means that the stream has ended
	}
}
