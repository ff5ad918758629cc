package watch_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
	"github.com/miruvor/miruvor/shard/keys"
)

// commit writes one value to all the keys atomically, and returns the changes as nextCommit does.
func commit(t *testing.T, h *livetest.Fixture, value string, names ...string) (changes []string) {
	t.Helper()
	batch := &kvpb.BatchWriteRequest{Atomic: true}
	for _, name := range names {
		batch.Writes = append(batch.Writes, livetest.PutOf(name, value))
		changes = append(changes, name+"="+value)
	}
	if _, err := h.KV.BatchWrite(t.Context(), batch); err != nil {
		t.Fatal(err)
	}
	return changes
}

// nextCommit returns the changes up to the next mark, sorted. It fails the test at a token within a commit.
func nextCommit(w *livetest.Watch) (changes []string) {
	w.T.Helper()
	end := -1
	w.Until(func() bool {
		if n := len(w.Changes); n > 0 && w.Token != nil && !w.Changes[n-1].EndsCommit {
			w.T.Fatalf("a token follows %.40q, which ends no commit", w.Changes[n-1].Key)
		}
		end = slices.IndexFunc(w.Changes, (*kvpb.Change).GetEndsCommit)
		return end >= 0
	})
	for _, c := range w.Changes[:end+1] {
		changes = append(changes, string(c.Key)+"="+string(c.Value))
	}
	w.Changes = w.Changes[end+1:]
	slices.Sort(changes)
	return changes
}

func wantCommits(w *livetest.Watch, commits ...[]string) {
	w.T.Helper()
	for i, want := range commits {
		if got := nextCommit(w); !slices.Equal(got, want) {
			w.T.Fatalf("commit %d has %d changes, want %d: %.30q", i, len(got), len(want), got[:min(len(got), 4)])
		}
	}
}

// longKeys returns ascending keys whose changes fill several pages.
func longKeys(prefix string) (names []string) {
	for i := range 600 {
		names = append(names, fmt.Sprintf("%s%01000d", prefix, i))
	}
	return names
}

func split(h *livetest.Fixture, parent ident.ShardID) {
	first, second := h.Split(parent)
	h.Lead(first, 1)
	h.Lead(second, 2)
}

// F24, F26. The keys are hot, and every other commit ends with a key that the watch does not select.
func TestAWatchGetsEachCommitWithAllItsValues(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 2, router.Config{})
		request := &kvpb.WatchRequest{Prefix: []byte("{t}a"), WholeCommits: true}
		slow, prompt := h.Watch(t, request), h.Watch(t, request)
		request.ResumeToken = slow.Token
		var all [][]string
		for i := range 300 {
			if i == 150 {
				split(h, h.ShardOf("{t}"))
			}
			names := []string{"{t}a1", "{t}a2", "{t}z"}[i%3/2 : 2+i%2]
			changes := commit(t, h, fmt.Sprintf("%01000d", i), names...)
			all = append(all, changes[:len(changes)-i%2])
			wantCommits(prompt, all[i])
		}
		wantCommits(slow, all...)

		other := &livetest.Fixture{Cluster: h.Cluster}
		other.Serve(t, router.Config{Placement: routertest.Placement{Cluster: h.Cluster}})
		waittest.Until(t, "the router is ready", func() bool { return other.Router.Ready() == nil })
		resumed := other.BeginWatch(t.Context(), t, request)
		wantCommits(resumed, all...)
		resumed.AwaitToken()
	})
}

// F26. The watch selects nothing in the commit's later pages.
func TestACommitEndsAlthoughItsLastPagesAreNotWatched(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		w := h.Watch(t, &kvpb.WatchRequest{Prefix: []byte("{t}a"), WholeCommits: true})
		holdLaterPages(t, h, w)
		changes := commit(t, h, "v", append([]string{"{t}a1", "{t}a2"}, longKeys("{t}z")...)...)
		w.Until(func() bool { return len(w.Changes) > 0 })
		h.Play(nil)
		wantCommits(w, changes[:2])
		w.AwaitToken()
	})
}

// holdLaterPages makes the stores refuse all pages after the next. The watch must select the key {t}a.
func holdLaterPages(t *testing.T, h *livetest.Fixture, w *livetest.Watch) {
	wantCommits(w, commit(t, h, "v", "{t}a"))
	present := w.Versions["{t}a"]
	h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
		return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_BUSY, "not yet")), r.GetFeedPage().GetAfter().GetVersion() > present
	})
}

// F26.
func TestLargeCommitsOfSeveralShardsDoNotMix(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{})
		token := h.Watch(t, &kvpb.WatchRequest{WholeCommits: true}).Token
		written := map[string][]string{}
		for i := range 8 {
			changes := commit(t, h, "v", longKeys(fmt.Sprintf("{%d}", i))...)
			written[changes[0]] = changes
		}
		w := h.BeginWatch(t.Context(), t, &kvpb.WatchRequest{WholeCommits: true, ResumeToken: token})
		for range len(written) {
			if got := nextCommit(w); !slices.Equal(got, written[got[0]]) {
				t.Fatalf("a commit has %d changes, from %.10q to %.10q", len(got), got[0], got[len(got)-1])
			}
		}
		w.AwaitToken()
	})
}

// F26.
func TestACommitStaysWholeIfItsShardSplitsMeanwhile(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		w := h.Watch(t, &kvpb.WatchRequest{WholeCommits: true})
		holdLaterPages(t, h, w)
		large := commit(t, h, "v", longKeys("k")...)
		w.Until(func() bool { return len(w.Changes) > 0 })
		split(h, h.Shards()[0])
		last := commit(t, h, "v", "last")
		h.Play(nil)
		wantCommits(w, large, last)
	})
}

func TestOnlyTheFirstMessageConfirmsWholeCommits(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		h.Put(t, "k", "v")
		for _, whole := range []bool{true, false} {
			w := h.BeginWatch(t.Context(), t, &kvpb.WatchRequest{WithState: true, WholeCommits: whole})
			for first := true; w.Token == nil; first = false {
				if m, err := w.Receive(); err != nil || m.WholeCommits != (whole && first) {
					t.Fatalf("with whole_commits %v: %v, %v", whole, m, err)
				}
			}
			if len(w.Changes) != 1 || w.Changes[0].EndsCommit {
				t.Errorf("the state is %v", w.Changes)
			}
		}
	})
}

// F24.
func TestAValueThatWasNotKeptEndsTheWatch(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		request := &kvpb.WatchRequest{Key: []byte("k"), WholeCommits: true, KeysOnly: true}
		request.ResumeToken = h.Watch(t, request).Token
		h.Put(t, "k", unstoredValue)
		h.Put(t, "k", unstoredValue)
		wantCommits(h.BeginWatch(t.Context(), t, request), []string{"k="}, []string{"k="})
		request.KeysOnly = false
		w := h.BeginWatch(t.Context(), t, request)
		w.WantEnd(kvpb.Reason_REASON_HISTORY_GONE, "has not kept it")
		if len(w.Changes) > 0 {
			t.Errorf("the watch has sent %v", w.Changes)
		}
	})
}

// F24. A leader stops keeping values once no request has asked for that during --feed-retain.
func TestACursorAsksToKeepValuesOnlyWhileAWatchNeedsThem(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		var keeps atomic.Bool
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if page := r.GetFeedPage(); page.GetWaitMs() >= 1000 {
				keeps.Store(page.KeepValues)
			}
			return nil, false
		})
		await := func(want bool) {
			waittest.Until(t, fmt.Sprint("the cursor asks to keep values: ", want), func() bool {
				h.Put(t, "k", "v")
				return keeps.Load() == want
			})
		}
		h.Watch(t, &kvpb.WatchRequest{})
		w := h.Watch(t, &kvpb.WatchRequest{WholeCommits: true})
		await(true)
		w.Cancel()
		await(false)
	})
}

// F23.
func TestWholeCommitsDoNotResumeAtAChangeWithoutItsCommit(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		h.Play(func(_ ident.StoreID, _ *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			response := apply()
			if page := response.GetFeedPage(); page != nil {
				page.Changes = withoutMarks(t, page.Changes)
			}
			return response, true
		})
		token := h.Watch(t, &kvpb.WatchRequest{}).Token
		h.Put(t, "k", "v")
		h.BeginWatch(t.Context(), t, &kvpb.WatchRequest{WholeCommits: true, ResumeToken: token}).WantEnd(kvpb.Reason_REASON_HISTORY_GONE, "before an upgrade")
	})
}

func withoutMarks(t *testing.T, changes []byte) []byte {
	var plain keys.Page
	for rest := (keys.Page{Bytes: changes}); len(rest.Bytes) > 0; {
		var c keys.Change
		if err := rest.Next(&c); err != nil {
			t.Error(err)
			break
		}
		c.Remaining = 0
		plain.Add(rest.Version, keys.AppendChange(nil, &c, keys.MaxChangeValue))
	}
	return plain.Bytes
}

// F9. A watch of one key reads a large value of its state a second time.
func TestARecordOfTheStateThatIsReplacedAtOnceIsLeftOut(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		h.Put(t, "k", strings.Repeat("v", 10_000))
		shard, gets := h.Shards()[0], make(chan struct{}, 1)
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.GetGet() != nil {
				select {
				case gets <- struct{}{}:
				default:
					h.Inspect(shard, &kvpb.Request{Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{Key: []byte("k"), Value: []byte("new")}}})
				}
			}
			return nil, false
		})
		w := h.Watch(t, &kvpb.WatchRequest{Key: []byte("k"), WithState: true, WholeCommits: true})
		w.Want("k=new")
	})
}
