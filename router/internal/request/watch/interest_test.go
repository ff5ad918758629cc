package watch_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// F29.
func TestARouterGetsOnlyTheKeysOfItsPresentWatches(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		var sentOther atomic.Bool
		h.Play(func(_ ident.StoreID, _ *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			response := apply()
			if strings.Contains(string(response.GetFeedPage().GetChanges()), "other") {
				sentOther.Store(true)
			}
			return response, true
		})
		w := h.Watch(t, &kvpb.WatchRequest{Prefix: []byte("k")})
		getsOther := func() bool {
			sentOther.Store(false)
			h.Put(t, "other", "v")
			w.Want(h.PutMany(t, "k", 1, "v")...)
			return sentOther.Load()
		}
		for _, r := range []*kvpb.WatchRequest{{Prefix: []byte("o")}, {Key: []byte("other")}, {}} {
			if getsOther() {
				t.Fatalf("before the watch %v, a page has a key that no watch selects", r)
			}
			other, began := h.Watch(t, r), time.Now()
			h.Put(t, "other", "v")
			other.Want("other=v")
			if waited := time.Since(began); waited > time.Second {
				t.Errorf("the watch %v has waited %v, for a request with the former filter", r, waited)
			}
			other.Cancel()
			waittest.Until(t, "the filter is narrow again", func() bool { return !getsOther() })
		}
	})
}

// F10, F29. Watches begin, resume and end while keys change, a shard splits, and stores come to ignore filters and back.
func TestWatchesThatComeAndGoMissNothing(t *testing.T) {
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) { comeAndGo(t, rand.New(rand.NewPCG(seed, 1))) })
		})
	}
}

type modelWatch struct {
	request *kvpb.WatchRequest
	running *livetest.Watch // nil while the watch is interrupted
	due     []string
}

func (m *modelWatch) check() {
	if m.running != nil {
		m.running.Want(m.due...)
		m.due = nil
	}
}

func comeAndGo(t *testing.T, r *rand.Rand) {
	h := livetest.Open(t, 2, router.Config{})
	var watches []*modelWatch
	for _, prefix := range []string{"a", "a1", "b", "c2", "{t}", "{t}1", "{u}"} {
		watches = append(watches, &modelWatch{request: &kvpb.WatchRequest{Prefix: []byte(prefix), WholeCommits: r.IntN(3) == 0}})
	}
	for step := range 300 {
		switch m, action := watches[r.IntN(len(watches))], r.IntN(40); {
		case step == 150:
			split(h, h.ShardOf("{t}"))
		case action == 0:
			time.Sleep(time.Duration(r.IntN(7)) * time.Second) // so that filters narrow
		case action < 8 && m.running == nil:
			m.running = h.Watch(t, m.request)
		case action < 8:
			m.check()
			m.running.AwaitToken()
			m.request.ResumeToken = m.running.Token
			m.running.Cancel()
			m.running = nil
		case action < 12:
			m.check()
		default:
			key := fmt.Sprint([]string{"a", "b", "c", "d", "{t}", "{u}"}[r.IntN(6)], r.IntN(3))
			h.Put(t, key, fmt.Sprint(step))
			for _, m := range watches {
				if (m.running != nil || m.request.ResumeToken != nil) && strings.HasPrefix(key, string(m.request.Prefix)) {
					m.due = append(m.due, fmt.Sprint(key, "=", step))
				}
			}
		}
	}
	for _, m := range watches {
		m.check()
	}
}

// F31. The stores hold their answers to the first watch until all others have arrived.
func TestWatchesThatStartTogetherShareAReadingThatBeginsAfterThem(t *testing.T) {
	const shards, watches = 4, 100
	for prefix, perReading := range map[string]int64{"k": shards, "{t}": 1} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			h := livetest.Open(t, shards, router.Config{})
			h.Watch(t, &kvpb.WatchRequest{Prefix: []byte("earlier")}).Want(h.PutMany(t, "earlier", 100, "v")...) // starts the cursors
			var reads atomic.Int64
			arrived := make(chan struct{})
			release := sync.OnceFunc(func() { close(arrived) })
			defer release()
			h.Play(func(_ ident.StoreID, r *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
				if page := r.GetFeedPage(); page == nil || page.After != nil {
					return nil, false
				}
				now := apply()
				reads.Add(1)
				<-arrived
				return now, true
			})
			h.BeginWatch(t.Context(), t, &kvpb.WatchRequest{Prefix: []byte(prefix)})
			waittest.Until(t, "the first reading has begun", func() bool { return reads.Load() == perReading })

			later := map[string]*livetest.Watch{}
			for i := range watches {
				h.Put(t, fmt.Sprint(prefix, i, "/"), "before")
			}
			for i := range watches {
				key := fmt.Sprint(prefix, i, "/")
				later[key] = h.BeginWatch(t.Context(), t, &kvpb.WatchRequest{Prefix: []byte(key)})
			}
			waittest.Until(t, "all have arrived", func() bool { return h.Metric(t, "miruvor_router_watches") == watches+2 })
			release()
			for key, w := range later {
				w.AwaitToken()
				h.Put(t, key, "after")
				w.Want(key + "=after")
			}
			if got := reads.Load(); got > 3*perReading {
				t.Errorf("%d watches of %s have asked for %d positions, and one needs %d", watches, prefix, got, perReading)
			}
		})
	}
}
