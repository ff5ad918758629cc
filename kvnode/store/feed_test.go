package store

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// askPage asks the stores for a page of shard 1 until one sends it, or refuses it for the reason.
func (c *cluster) askPage(after *kvpb.FeedPosition, reason kvpb.Reason) (response *kvpb.Response) {
	c.eventually("a page, or "+reason.String(), func() bool {
		for id := range c.stores {
			response = c.call(id, 1, &kvpb.Request{Call: &kvpb.Request_FeedPage{FeedPage: &kvpb.FeedPageRequest{After: after}}})
			if d := response.GetError(); d == nil || d.Reason == reason {
				return true
			}
		}
		return false
	})
	return response
}

func TestAPositionOfAFutureGenerationIsGone(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const gone = kvpb.Reason_REASON_HISTORY_GONE
		c := newCluster(t, 1)
		now := c.askPage(nil, gone).GetFeedPage().GetReached()
		if response := c.askPage(now, gone); response.GetError() != nil {
			t.Fatalf("at the present position: %v", response)
		}
		response := c.askPage(&kvpb.FeedPosition{Generation: now.Generation + 1, Version: now.Version}, gone)
		if !strings.Contains(response.GetError().GetMessage(), "watch again without the token") {
			t.Errorf("a generation later: %v", response)
		}
	})
}
