package store

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// askPage asks the stores for a page of shard 1 until one sends it, or answers HISTORY_GONE.
func (c *cluster) askPage(after *kvpb.FeedPosition) (response *kvpb.Response) {
	c.eventually("a page, or HISTORY_GONE", func() bool {
		for id := range c.stores {
			response = c.call(id, 1, &kvpb.Request{Call: &kvpb.Request_FeedPage{FeedPage: &kvpb.FeedPageRequest{After: after}}})
			if d := response.GetError(); d == nil || d.Reason == kvpb.Reason_REASON_HISTORY_GONE {
				return true
			}
		}
		return false
	})
	return response
}

func TestAPositionOfAFutureGenerationIsGone(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, 1)
		now := c.askPage(nil).GetFeedPage().GetReached()
		if response := c.askPage(now); response.GetError() != nil {
			t.Fatalf("at the present position: %v", response)
		}
		response := c.askPage(&kvpb.FeedPosition{Generation: now.Generation + 1, Version: now.Version})
		if !strings.Contains(response.GetError().GetMessage(), "watch again without the token") {
			t.Errorf("a generation later: %v", response)
		}
	})
}
