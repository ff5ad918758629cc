package routertest

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/kvpb"
)

func (s *Store) servePage(ctx context.Context, r *kvpb.Request, send func(*kvpb.Responses) error) {
	if answer := s.cluster.awaitPage(ctx, s, r); answer != nil {
		answer.Id = r.Id
		_ = send(&kvpb.Responses{Responses: []*kvpb.Response{answer}}) // an error only means that the stream has ended
	}
}

// awaitPage answers a long poll for a shard's changes. It waits until the shard's version exceeds the version in the
// request, or until the poll times out. The poll of a cursor with a filter also waits while its page is empty. It
// returns nil if the store must not respond.
func (c *Cluster) awaitPage(ctx context.Context, s *Store, r *kvpb.Request) *kvpb.Response {
	ask := r.GetFeedPage()
	until := time.Now().Add(time.Duration(min(ask.WaitMs, r.TimeoutMs/2)) * time.Millisecond)
	for ctx.Err() == nil {
		answer := c.Answer(s.ID, r)
		switch page := answer.GetFeedPage(); {
		case page == nil, ask.After == nil, len(page.Changes) > 0, time.Now().After(until):
			return answer
		case page.Reached.Version <= ask.After.Version:
		case ask.Filter == nil, ask.Cursor == 0:
			return answer
		default:
			r = proto.CloneOf(r)
			ask = r.GetFeedPage()
			ask.After, ask.Hint = page.Reached, page.Hint
		}
		awaitNextPoll(ctx)
	}
	return nil
}

// awaitNextPoll ends early with ctx, because no goroutine may still sleep at the end of a test in virtual time.
func awaitNextPoll(ctx context.Context) {
	select {
	case <-time.After(2 * time.Millisecond):
	case <-ctx.Done():
	}
}

// ForgetHistory erases the history of changes in the shard that owns the key. It then writes the given value to the
// key.
func (c *Cluster) ForgetHistory(key, value string) {
	id := c.ShardOf(key)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.shards[id].data.ForgetHistory()
	c.shards[id].data.Put(key, value)
}
