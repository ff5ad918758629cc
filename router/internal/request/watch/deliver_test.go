package watch_test

import (
	"strings"
	"sync"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestTheFirstTokenPrecedesAllChanges(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		earlier := h.Watch(t, &kvpb.WatchRequest{})
		earlier.Want(h.PutMany(t, "first", 1, "v")...) // the shared cursor has its position
		asked, written := make(chan struct{}), make(chan struct{})
		noteAsked := sync.OnceFunc(func() { close(asked) }) // the router may ask again
		h.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			if page := r.GetFeedPage(); page == nil || page.After != nil {
				return nil, false
			}
			now := apply()
			noteAsked()
			<-written
			return now, true
		})
		w := h.BeginWatch(t.Context(), t, &kvpb.WatchRequest{})
		<-asked
		changes := h.PutMany(t, "k", 2, strings.Repeat("v", 100_000)) // a message each
		earlier.Want(changes...)
		close(written)
		if m, err := w.Receive(); len(m.GetResumeToken()) == 0 {
			t.Fatalf("the first message has %d changes and no token: %v", len(m.GetChanges()), err)
		}
		w.Want(changes...)
	})
}

func TestTheFirstMessageOfAResumedWatchHasAToken(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		earlier := h.Watch(t, &kvpb.WatchRequest{})
		token := earlier.Token
		changes := h.PutMany(t, "k", 2, strings.Repeat("v", 100_000)) // a message each
		earlier.Want(changes...)
		w := h.BeginWatch(t.Context(), t, &kvpb.WatchRequest{ResumeToken: token})
		if m, err := w.Receive(); len(m.GetResumeToken()) == 0 {
			t.Fatalf("the first message has %d changes and no token: %v", len(m.GetChanges()), err)
		}
		w.Want(changes...)
	})
}

func TestAWatchCountsAgainstTheQuota(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		two := livetest.OpenTwo(t, router.Config{})
		request := &kvpb.WatchRequest{Prefix: []byte("bob")}
		w := two.A.BeginWatch(two.As("bob"), t, request)
		w.AwaitToken()
		large := strings.Repeat("v", 500_000) // the quota of bob for more than a minute
		if _, err := two.B.KV.Put(two.As("admin"), &kvpb.PutRequest{Key: []byte("bob"), Value: []byte(large)}); err != nil {
			t.Fatal(err)
		}
		w.Want("bob=" + large)
		waittest.Until(t, "a further watch is refused", func() bool {
			further := two.A.BeginWatch(two.As("bob"), t, request)
			defer further.Cancel()
			_, err := further.Receive()
			return strings.Contains(kvpb.DetailOf(err).GetMessage(), "over its quota")
		})
	})
}
