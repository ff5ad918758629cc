package store

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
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

func TestAPageBelowTheLevelOfWatchesIsRefusedWithTheRemedy(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		response := newCluster(t, 1).askPage(nil, kvpb.Reason_REASON_UNIMPLEMENTED)
		for _, part := range []string{"needs feature level 5", "miructl cluster level"} {
			if !strings.Contains(response.GetError().GetMessage(), part) {
				t.Errorf("%v lacks %q", response, part)
			}
		}
	})
}

func TestAPositionOfAFutureGenerationIsGone(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const gone = kvpb.Reason_REASON_HISTORY_GONE
		c := newClusterWith(t, 1, func(c *cluster) {
			c.config = func(config *Config) {
				config.PeerLevel = func(ident.StoreID) level.Level { return level.Newest }
			}
		})
		for _, s := range c.stores {
			s.NoteClusterLevel(level.Watch)
		}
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
