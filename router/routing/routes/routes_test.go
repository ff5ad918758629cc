package routes_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// leaderView is what somebody says of a shard's leader.
type leaderView struct {
	generation uint32
	term       uint64
	leader     ident.StoreID
}

func peer(store ident.StoreID) uint64 {
	if store == 0 {
		return 0
	}
	return uint64(ident.NewPeerID(store, 1, 1))
}

// full is a table of two shards on three stores, the first led as told.
func full(b leaderView) *pdpb.RouteUpdate {
	u := &pdpb.RouteUpdate{Version: &pdpb.RouteVersion{Revision: 1, Counter: 1}, Full: true, Cluster: 7, Pds: []string{"pd:1"}}
	for i, r := range partition.Even(2) {
		route := &pdpb.Route{
			Shard: uint64(i + 1),
			Range: &metapb.HashRange{First: uint32(r.First), Last: uint32(r.Last)},
			Epoch: &metapb.Epoch{Generation: b.generation, Version: 1},
			Term:  b.term, Leader: peer(b.leader),
		}
		for store := ident.StoreID(1); store <= 3; store++ {
			route.Peers = append(route.Peers, &metapb.Peer{Id: peer(store), Store: uint64(store), Role: metapb.PeerRole_PEER_ROLE_VOTER})
		}
		u.Routes = append(u.Routes, route)
	}
	for store := 1; store <= 3; store++ {
		u.Stores = append(u.Stores, &metapb.Store{Id: uint64(store), Addr: fmt.Sprint("store:", store)})
	}
	return u
}

func learn(t testing.TB, b leaderView) *routes.Cache {
	t.Helper()
	c := &routes.Cache{}
	if err := c.Apply(full(b)); err != nil {
		t.Fatal(err)
	}
	return c
}

func held(c *routes.Cache) leaderView {
	r := c.Table().Shard(1)
	return leaderView{r.Epoch.Generation, r.Term, r.Leader}
}

func TestKeysMapToTheirShards(t *testing.T) {
	c := learn(t, leaderView{1, 1, 2})
	rapid.Check(t, func(t *rapid.T) {
		key := rapid.SliceOfN(rapid.Byte(), 1, 20).Draw(t, "key")
		r := c.Table().Find(key)
		if !r.Range.Contains(partition.Of(key)) || r.Target.Shard != uint64(r.Shard) || r.Leader != 2 {
			t.Fatalf("%q: %+v", key, r)
		}
	})
	if c.Table().Addr(3) != "store:3" || c.Table().Addr(9) != "" || c.Table().Shard(9) != nil {
		t.Error("what is not known must be empty")
	}
}

// A hint counts only if it is newer.
func TestHints(t *testing.T) {
	for _, c := range []struct {
		name        string
		known, hint leaderView
		taken       bool
	}{
		{"a later term", leaderView{1, 5, 1}, leaderView{1, 6, 2}, true},
		{"an earlier term", leaderView{1, 5, 1}, leaderView{1, 4, 2}, false},
		{"the same term", leaderView{1, 5, 1}, leaderView{1, 5, 2}, false},
		{"the same term, whose leader was unknown", leaderView{1, 5, 0}, leaderView{1, 5, 2}, true},
		{"a later generation at an earlier term", leaderView{1, 5, 1}, leaderView{2, 1, 3}, true},
		{"an earlier generation at a later term", leaderView{2, 5, 1}, leaderView{1, 9, 3}, false},
		{"no leader", leaderView{1, 5, 1}, leaderView{1, 6, 0}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			cache := learn(t, c.known)
			before := cache.Table()
			taken := cache.Hint(1, &kvpb.LeaderHint{Store: uint64(c.hint.leader), Generation: c.hint.generation, Term: c.hint.term})
			want := c.known
			if c.taken {
				want = c.hint
			}
			if got := held(cache); got != want || taken != c.taken {
				t.Errorf("%+v, then a hint of %+v: %+v, taken %v", c.known, c.hint, got, taken)
			}
			if got := before.Shard(1); got.Term != c.known.term || got.Leader != c.known.leader {
				t.Error("a table that somebody holds has changed")
			}
			if target := cache.Table().Shard(1).Target; target.Epoch.Generation != want.generation {
				t.Errorf("requests would carry generation %d", target.Epoch.Generation)
			}
		})
	}
	if learn(t, leaderView{1, 1, 1}).Hint(99, &kvpb.LeaderHint{Store: 1, Term: 5}) || (&routes.Cache{}).Hint(1, &kvpb.LeaderHint{Store: 1}) {
		t.Error("a hint of an unknown shard was taken")
	}
}

// Updates and hints arrive in any order. The newest wins and the route never regresses.
func TestNewestLeaderReportWins(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := &routes.Cache{}
		var newest leaderView
		for i := range rapid.IntRange(1, 20).Draw(t, "news") {
			b := leaderView{
				rapid.Uint32Range(1, 3).Draw(t, "generation"), rapid.Uint64Range(1, 4).Draw(t, "term"), 0,
			}
			// A term has one leader; somebody may not know it yet.
			if rapid.Bool().Draw(t, "known") {
				b.leader = ident.StoreID((uint64(b.generation)*5+b.term)%3 + 1)
			}
			fromPD := i == 0 || rapid.Bool().Draw(t, "from the placement driver")
			if fromPD {
				if err := c.Apply(full(b)); err != nil {
					t.Fatal(err)
				}
			} else {
				c.Hint(1, &kvpb.LeaderHint{Store: uint64(b.leader), Generation: b.generation, Term: b.term})
			}
			if less(newest, b) && (fromPD || b.leader != 0) {
				newest = b
			}
			if got := held(c); got != newest {
				t.Fatalf("after %+v: %+v, want %+v", b, got, newest)
			}
		}
	})
}

func less(a, b leaderView) bool {
	switch {
	case a.generation != b.generation:
		return a.generation < b.generation
	case a.term != b.term:
		return a.term < b.term
	}
	return a.leader == 0 && b.leader != 0
}

// A store that answered as leader is cached, but never overrides a newer update.
func TestConfirm(t *testing.T) {
	c := learn(t, leaderView{1, 5, 1})
	was := c.Table().Shard(1)
	c.Confirm(was, 3)
	if got := held(c); got != (leaderView{1, 5, 3}) {
		t.Fatalf("not remembered: %+v", got)
	}
	if err := c.Apply(full(leaderView{1, 5, 1})); err != nil || held(c).leader != 3 {
		t.Fatalf("old news overruled what was seen: %+v %v", held(c), err)
	}
	c.Hint(1, &kvpb.LeaderHint{Store: 2, Generation: 1, Term: 6})
	c.Confirm(was, 3) // an answer to a call that left long ago
	if got := held(c); got != (leaderView{1, 6, 2}) {
		t.Fatalf("a late answer overruled news: %+v", got)
	}
}

// After a failed attempt, each replica is tried in turn.
func TestCandidates(t *testing.T) {
	r := learn(t, leaderView{1, 5, 2}).Table().Shard(1)
	var asked []ident.StoreID
	for failedAttempts := range 6 {
		asked = append(asked, r.Candidate(failedAttempts))
	}
	if fmt.Sprint(asked) != "[2 3 1 2 3 1]" {
		t.Error(asked)
	}
	if r := learn(t, leaderView{1, 5, 0}).Table().Shard(1); r.Candidate(0) == 0 {
		t.Error("no store is tried while there is no leader")
	}
}

// A delta changes only the routes that it lists. If it would leave a gap, the cache rejects it
// and requests a full table.
func TestChanges(t *testing.T) {
	c := learn(t, leaderView{1, 5, 1})
	u := full(leaderView{1, 6, 3})
	delta := &pdpb.RouteUpdate{Version: &pdpb.RouteVersion{Revision: 1, Counter: 2}, Routes: u.Routes[:1]}
	if err := c.Apply(delta); err != nil {
		t.Fatal(err)
	}
	table := c.Table()
	if held(c).leader != 3 || table.Shard(2).Leader != 1 || table.Cluster != 7 || table.Addr(2) != "store:2" || len(table.PDs) != 1 {
		t.Fatalf("%+v", table)
	}
	hole := &pdpb.RouteUpdate{Routes: []*pdpb.Route{{Shard: 1, Range: &metapb.HashRange{Last: 5}, Epoch: &metapb.Epoch{}}}}
	if err := c.Apply(hole); err == nil || c.Table() != table {
		t.Fatal("a table with a hole was taken")
	}
	if err := c.Apply(&pdpb.RouteUpdate{Routes: []*pdpb.Route{{Shard: 1}}}); err == nil {
		t.Fatal("a route without range was taken")
	}
	if err := (&routes.Cache{}).Apply(delta); err == nil {
		t.Fatal("changes before a table were taken")
	}
}

// source plays a placement driver, one watch after another.
type source struct {
	watches atomic.Int32
	watch   func(n int32, apply func(*pdpb.RouteUpdate))
	trouble error
}

func (s *source) WatchRoutes(ctx context.Context, apply func(*pdpb.RouteUpdate)) error {
	s.watch(s.watches.Add(1), apply)
	<-ctx.Done()
	return ctx.Err()
}

func (s *source) Trouble() error { return s.trouble }

func TestWatchRestartsAfterAnInvalidDelta(t *testing.T) {
	c := &routes.Cache{}
	hole := &pdpb.RouteUpdate{Routes: []*pdpb.Route{{Shard: 1, Range: &metapb.HashRange{Last: 5}, Epoch: &metapb.Epoch{}}}}
	s := &source{watch: func(n int32, apply func(*pdpb.RouteUpdate)) {
		apply(full(leaderView{1, uint64(n), 1}))
		if n == 1 {
			apply(hole)
		}
	}}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	learned := make(chan *routes.Table, 10)
	go func() {
		defer close(ended)
		c.Watch(ctx, s, func(t *routes.Table) { learned <- t }, slog.New(slog.DiscardHandler))
	}()
	<-learned
	select {
	case again := <-learned:
		if again.Shard(1).Term != 2 {
			t.Errorf("term %d", again.Shard(1).Term)
		}
	case <-time.After(time.Minute):
		t.Error("the watch did not begin again")
	}
	cancel()
	<-ended
}

func TestReadyReportsTheCause(t *testing.T) {
	c, s := &routes.Cache{}, &source{}
	if err := c.Ready(s); err == nil || !strings.Contains(err.Error(), "waiting") {
		t.Error(err)
	}
	_ = c.Apply(&pdpb.RouteUpdate{Full: true})
	if err := c.Ready(s); err == nil || !strings.Contains(err.Error(), "no shards yet") {
		t.Error(err)
	}
	s.trouble = errors.New("connection refused")
	if err := c.Ready(s); err == nil || !strings.Contains(err.Error(), "connection refused") {
		t.Error(err)
	}
	_ = c.Apply(full(leaderView{1, 1, 1}))
	if err := c.Ready(s); err != nil {
		t.Error(err)
	}
}

func TestRoutesOfAnotherClusterAreRejected(t *testing.T) {
	for _, whole := range []bool{true, false} {
		c := learn(t, leaderView{1, 1, 1})
		before := c.Table()
		u := full(leaderView{2, 2, 2})
		u.Cluster, u.Full = 8, whole
		if err := c.Apply(u); err == nil || c.Table() != before {
			t.Errorf("full=%v: got %v and a table of cluster %v", whole, err, c.Cluster())
		}
	}
}

func TestANewLeaderCostsTheSameAllocationsWithManyShards(t *testing.T) {
	allocations := func(shards int) float64 {
		c, u := &routes.Cache{}, full(leaderView{})
		u.Routes = nil
		for i, r := range partition.Even(shards) {
			u.Routes = append(u.Routes, &pdpb.Route{
				Shard: uint64(i + 1), Range: &metapb.HashRange{First: uint32(r.First), Last: uint32(r.Last)}, Epoch: &metapb.Epoch{Generation: 1, Version: 1},
			})
		}
		if err := c.Apply(u); err != nil {
			t.Fatal(err)
		}
		changed := u.Routes[1]
		return testing.AllocsPerRun(10, func() {
			changed.Term, changed.Leader = changed.Term+1, peer(2)
			if err := c.Apply(&pdpb.RouteUpdate{Routes: []*pdpb.Route{changed}}); err != nil || c.Table().Shard(2).Term != changed.Term {
				t.Fatal("the update was not applied:", err)
			}
		})
	}
	if few, many := allocations(4), allocations(4096); many > few {
		t.Errorf("an update makes %v allocations with 4 shards, and %v with 4,096", few, many)
	}
}
