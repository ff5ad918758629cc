package routertest

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

func (s *Store) servePage(ctx context.Context, r *kvpb.Request, send func(*kvpb.Responses) error) {
	if answer := s.cluster.awaitPage(ctx, s, r); answer != nil {
		answer.Id = r.Id
		_ = send(&kvpb.Responses{Responses: []*kvpb.Response{answer}}) // an error only means that the stream has ended
	}
}

// awaitPage answers a request for a page of changes once the shard's position has advanced or the request's wait has
// timed out. It returns nil if there is no response.
func (c *Cluster) awaitPage(ctx context.Context, s *Store, r *kvpb.Request) *kvpb.Response {
	ask := r.GetFeedPage()
	until := time.Now().Add(time.Duration(min(ask.WaitMs, r.TimeoutMs/2)) * time.Millisecond)
	for ctx.Err() == nil {
		answer := c.Answer(s.ID, r)
		if page := answer.GetFeedPage(); page == nil || ask.After == nil || page.Reached.Version > ask.After.Version || time.Now().After(until) {
			return answer
		}
		time.Sleep(2 * time.Millisecond)
	}
	return nil
}

// ForgetHistory makes the shard of a key lose the changes that it has recorded, and writes the key.
func (c *Cluster) ForgetHistory(key, value string) {
	id := c.ShardOf(key)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.shards[id].data.ForgetHistory()
	c.shards[id].data.Put(key, value)
}
