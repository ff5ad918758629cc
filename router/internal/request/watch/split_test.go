package watch_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// S21, S18: the router has divided the watch between two children that then vanish. The next
// attempt cuts elsewhere.
func TestAWatchFollowsAParentThatReturnsAndSplitsAgain(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		w := h.Watch(t, &kvpb.WatchRequest{})
		oldest := w.Token
		var all []string
		writeAndSee := func(value string) {
			var changes []string
			for i := range 32 {
				h.Put(t, fmt.Sprint("k", i), value)
				changes = append(changes, fmt.Sprint("k", i, "=", value))
			}
			w.Want(changes...)
			all = append(all, changes...)
		}
		writeAndSee("before")

		parent := h.Shards()[0]
		askedChild := make(chan struct{})
		noteChild := sync.OnceFunc(func() { close(askedChild) })
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if ident.ShardID(r.Target.Shard) != parent && r.GetFeedPage() != nil {
				noteChild()
			}
			return nil, false
		})
		h.Split(parent)
		select {
		case <-askedChild:
		case <-time.After(time.Minute):
			t.Fatal("the router has asked no child for the watch's changes")
		}
		h.Return(parent)
		h.Publish()
		writeAndSee("returned")
		w.AwaitToken()
		divided, seen := w.Token, len(all)

		first, second := h.Split(parent)
		h.Lead(first, 1)
		h.Lead(second, 2)
		writeAndSee("after")

		h.BeginWatch(t.Context(), t, &kvpb.WatchRequest{ResumeToken: oldest}).Want(all...)
		h.BeginWatch(t.Context(), t, &kvpb.WatchRequest{ResumeToken: divided}).Want(all[seen:]...)
	})
}
