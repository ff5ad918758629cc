package meta

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/meta/etcd/etcdtest"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// member is the etcd of all tests here.
var member *etcdtest.Member

func TestMain(m *testing.M) { etcdtest.Main(m, &member) }

// leaseTTL outlasts stalls of the machine. A deposed leader notices its loss within a third of it.
const leaseTTL = 10 * time.Second

func newTerm(t *testing.T, etcd *clientv3.Client, name string) *Term {
	t.Helper()
	term, err := Campaign(t.Context(), etcd, Candidate{Name: name, Addr: name + ":7510"}, leaseTTL)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(term.Resign)
	return term
}

func settings(shards int) *pdpb.ClusterSettings {
	return &pdpb.ClusterSettings{Shards: uint32(shards), ReplicationFactor: 3, InitialStores: 3}
}

func request(directory string, boot, nonce uint64) *pdpb.RegisterRequest {
	return &pdpb.RegisterRequest{DirectoryId: directory, Boot: boot, Nonce: nonce, Addr: directory + ":7600"}
}

const testCluster = ident.ClusterID(0xc1)

func admit(t *testing.T, term *Term, req *pdpb.RegisterRequest) Store {
	t.Helper()
	s, err := term.Admit(t.Context(), testCluster, req)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestADirectoryAlwaysGetsTheSameStoreID(t *testing.T) {
	etcd := member.Client(t)
	term := newTerm(t, etcd, "a")
	first := admit(t, term, request("x", 1, 10))
	again := admit(t, term, request("x", 1, 10)) // the response was lost
	if first.Id != 1 || again.Id != 1 || again.Revision <= first.Revision {
		t.Errorf("one directory got stores %d and %d, revisions %d and %d", first.Id, again.Id, first.Revision, again.Revision)
	}
	term.Resign()

	term = newTerm(t, etcd, "b")
	restarted := request("x", 2, 20)
	restarted.Store, restarted.Addr = 1, "elsewhere:7600"
	if s := admit(t, term, restarted); s.Id != 1 || s.Boot != 2 || s.Addr != "elsewhere:7600" {
		t.Errorf("after a restart: %v", s)
	}
}

func TestStoreIDsAreNeverReused(t *testing.T) {
	etcd := member.Client(t)
	var given []uint64
	for life := range 3 {
		term := newTerm(t, etcd, "pd")
		var wg sync.WaitGroup
		ids := make([]uint64, 3)
		for i := range ids { // at once, so that they conflict
			wg.Go(func() { ids[i] = admit(t, term, request(fmt.Sprint("dir", life, i), 1, 1)).Id })
		}
		wg.Wait()
		given = append(given, ids...)
		term.Resign()
	}
	slices.Sort(given)
	if want := []uint64{1, 2, 3, 4, 5, 6, 7, 8, 9}; !slices.Equal(given, want) {
		t.Errorf("ids given: %v", given)
	}
}

func TestOperationIDsAreNeverReused(t *testing.T) {
	etcd := member.Client(t)
	for _, want := range []uint64{0, 100, 200} {
		term := newTerm(t, etcd, "pd")
		if last, err := term.ReserveOperations(t.Context(), 100); last != want || err != nil {
			t.Errorf("the numbers follow %d, want %d: %v", last, want, err)
		}
		term.Resign()
	}
}

func TestAFalseIdentityIsRefused(t *testing.T) {
	term := newTerm(t, member.Client(t), "a")
	admit(t, term, request("x", 5, 50))
	admit(t, term, request("y", 1, 10))
	for _, c := range []struct {
		name  string
		spoil func(*pdpb.RegisterRequest)
		want  []string
	}{
		{"another cluster", func(r *pdpb.RegisterRequest) { r.Cluster = 0xd2 }, []string{"00000000000000c1", "00000000000000d2"}},
		{"boot goes back", func(r *pdpb.RegisterRequest) { r.Boot = 4 }, []string{"store 1", "boot 5 has been seen", "old copy"}},
		{"second nonce in one boot", func(r *pdpb.RegisterRequest) { r.Nonce = 51 }, []string{"store 1", "another process"}},
		{"somebody else's id", func(r *pdpb.RegisterRequest) { r.Store = 2 }, []string{"store 2", "y, not x"}},
		{"an id that was never given", func(r *pdpb.RegisterRequest) { r.Store = 9 }, []string{"store 9 is not registered"}},
		{"no directory", func(r *pdpb.RegisterRequest) { r.DirectoryId = "" }, []string{"directory_id"}},
		{"a boot too high", func(r *pdpb.RegisterRequest) { r.Boot = ident.MaxBoot + 1 }, []string{"beyond"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			req := request("x", 5, 50)
			req.Store = 1
			c.spoil(req)
			_, err := term.Admit(t.Context(), testCluster, req)
			var refusal Refusal
			if !errors.As(err, &refusal) {
				t.Fatalf("not refused: %v", err)
			}
			for _, want := range c.want {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("%q does not say %q", err, want)
				}
			}
		})
	}
	if s := admit(t, term, request("x", 5, 50)); s.Boot != 5 || s.Nonce != 50 {
		t.Errorf("a refused request left its mark: %v", s)
	}
}

func TestADeposedLeaderWritesNothing(t *testing.T) {
	etcd := member.Client(t)
	old := newTerm(t, etcd, "old")
	admit(t, old, request("x", 1, 1))
	// Its lease ends, as if it had been frozen; it does not look.
	if _, err := etcd.Revoke(t.Context(), old.session.Lease()); err != nil {
		t.Fatal(err)
	}
	young := newTerm(t, etcd, "young")
	if young.Revision() <= old.Revision() {
		t.Errorf("term %d follows term %d", young.Revision(), old.Revision())
	}
	before, err := young.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for what, write := range map[string]func() error{
		"register":  func() error { _, err := old.Admit(t.Context(), testCluster, request("y", 1, 1)); return err },
		"restart":   func() error { _, err := old.Admit(t.Context(), testCluster, request("x", 2, 1)); return err },
		"cluster":   func() error { _, err := old.EnsureCluster(t.Context(), settings(4), nil); return err },
		"bootstrap": func() error { _, err := old.Bootstrap(t.Context(), settings(4), []ident.StoreID{1}, nil); return err },
	} {
		if err := write(); !errors.Is(err, ErrDeposed) {
			t.Errorf("%s by a deposed leader: %v", what, err)
		}
	}
	after, err := young.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if len(after.Stores) != 1 || after.Stores[0].Revision != before.Stores[0].Revision || after.Bootstrap != nil {
		t.Errorf("a deposed leader changed %v to %v", before, after)
	}
	select {
	case <-old.Done():
	case <-time.After(time.Minute):
		t.Error("the deposed leader was not told")
	}
}

// Two drivers with the same name do not depose each other. One that restarts at its address
// need not wait for its old lease.
func TestADriverDeposesOnlyItsOwnPreviousProcess(t *testing.T) {
	etcd := member.Client(t)
	first := newTerm(t, etcd, "pd-1")
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if _, err := Campaign(ctx, etcd, Candidate{Name: "pd-1", Addr: "elsewhere:7510"}, leaseTTL); err == nil {
		t.Error("another driver of the same name leads")
	}
	admit(t, first, request("x", 1, 1))
	newTerm(t, etcd, "pd-1")
	if _, err := first.Admit(t.Context(), testCluster, request("y", 1, 1)); !errors.Is(err, ErrDeposed) {
		t.Errorf("the former life writes: %v", err)
	}
}

// A leader may die after any step; the next one must end up with the same
// shards.
func TestBootstrapResumesAfterAnyStep(t *testing.T) {
	const shards = 2*chunk + 5
	stores := []ident.StoreID{4, 2, 9, 7}
	etcd := member.Client(t)
	for steps := 1; ; steps++ {
		if _, err := etcd.Delete(t.Context(), root, clientv3.WithPrefix()); err != nil {
			t.Fatal(err)
		}
		first := newTerm(t, etcd, "pd")
		done := false
		for range steps {
			var err error
			if done, err = first.Bootstrap(t.Context(), settings(shards), stores, nil); err != nil {
				t.Fatal(err)
			}
		}
		first.Resign()
		// The next one knows of one more store, which must not matter.
		next := newTerm(t, etcd, "pd")
		for resumed := false; !resumed; {
			var err error
			if resumed, err = next.Bootstrap(t.Context(), settings(shards), append(stores, 11), nil); err != nil {
				t.Fatal(err)
			}
		}
		checkBootstrapped(t, next, shards, stores)
		next.Resign()
		if done {
			if steps < 5 { // plan, three chunks, mark
				t.Errorf("the bootstrap took %d steps only: nothing was interrupted", steps)
			}
			return
		}
	}
}

func TestTheNextLeaderKeepsThePlannedLayout(t *testing.T) {
	etcd, stores := member.Client(t), []ident.StoreID{1, 2, 3, 4, 5}
	first := newTerm(t, etcd, "pd")
	if _, err := first.Bootstrap(t.Context(), settings(2), stores, [][]ident.StoreID{{5, 1, 3}, {2, 4, 1}}); err != nil {
		t.Fatal(err)
	}
	first.Resign()
	next := newTerm(t, etcd, "pd")
	for done := false; !done; {
		var err error
		if done, err = next.Bootstrap(t.Context(), settings(2), stores, [][]ident.StoreID{{1, 2, 3}, {3, 4, 5}}); err != nil {
			t.Fatal(err)
		}
	}
	p, err := next.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(p.Shards[0].Stores, p.Shards[1].Stores, p.Bootstrap.Layout); got != "[5 1 3] [2 4 1] []" {
		t.Errorf("the stores of the shards, and the layout that stays in etcd, are %s", got)
	}
}

func checkBootstrapped(t *testing.T, term *Term, shards int, stores []ident.StoreID) {
	t.Helper()
	p, err := term.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if len(p.Shards) != shards || !p.Bootstrap.Done {
		t.Fatalf("%d shards were created, not %d", len(p.Shards), shards)
	}
	if last, err := term.readNumber(t.Context(), lastShardKey); err != nil || last.value != uint64(shards) {
		t.Errorf("the last shard id given is recorded as %d: %v", last.value, err)
	}
	held, first := map[uint64]int{}, map[uint64]int{}
	var pieces []partition.Piece
	for i, s := range p.Shards {
		if s.Id != uint64(i+1) || s.Version != 1 || s.Generation != 0 {
			t.Fatalf("the shard at %d is %v", i, s)
		}
		pieces = append(pieces, partition.Piece{
			Shard: ident.ShardID(s.Id),
			Range: partition.Range{First: partition.Hash(s.Range.First), Last: partition.Hash(s.Range.Last)},
		})
		first[s.Stores[0]]++
		for _, id := range s.Stores {
			held[id]++
		}
	}
	if _, err := partition.NewTable(pieces); err != nil {
		t.Error(err)
	}
	for _, id := range stores {
		if n := held[uint64(id)]; n < shards*3/4 || n > shards*3/4+3 {
			t.Errorf("store %v hosts %d of %d shards", id, n, shards)
		}
		if n := first[uint64(id)]; n < shards/4 || n > shards/4+1 {
			t.Errorf("store %v comes first in %d of %d shards", id, n, shards)
		}
	}
	if held[11] > 0 {
		t.Error("a store that was not planned hosts shards")
	}
}

func TestAShardIsFormedOnce(t *testing.T) {
	term := newTerm(t, member.Client(t), "a")
	for done := false; !done; {
		var err error
		if done, err = term.Bootstrap(t.Context(), settings(2), []ident.StoreID{1, 2, 3}, nil); err != nil {
			t.Fatal(err)
		}
	}
	p, err := term.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	formation := func(seq uint64) *metapb.Formation {
		f := &metapb.Formation{Generation: 1}
		for s := uint64(1); s <= 3; s++ {
			f.Members = append(f.Members, &metapb.Peer{Id: uint64(ident.NewPeerID(ident.StoreID(s), 1, seq)), Store: s})
		}
		return f
	}
	formed, err := term.Form(t.Context(), []Formed{{p.Shards[0], formation(1)}, {p.Shards[1], formation(2)}})
	if err != nil || len(formed) != 2 || formed[1].Generation != 1 {
		t.Fatalf("formed %v: %v", formed, err)
	}
	// A second formation on the old record must not replace the first.
	if _, err := term.Form(t.Context(), []Formed{{p.Shards[0], formation(3)}}); !errors.Is(err, ErrConflict) {
		t.Errorf("formed twice: %v", err)
	}
}

func TestTheClusterIsCreatedOnce(t *testing.T) {
	etcd := member.Client(t)
	term := newTerm(t, etcd, "a")
	made, err := term.EnsureCluster(t.Context(), settings(16), nil)
	if err != nil || made.ID == 0 {
		t.Fatalf("made %v: %v", made, err)
	}
	found, err := term.EnsureCluster(t.Context(), settings(99), nil)
	if err != nil || found.ID != made.ID || found.Settings.Shards != 16 {
		t.Errorf("made %v, then found %v: %v", made, found, err)
	}
	if _, err := etcd.Put(t.Context(), formatKey, "99"); err != nil {
		t.Fatal(err)
	}
	if _, err := term.EnsureCluster(t.Context(), settings(16), nil); err == nil || !strings.Contains(err.Error(), "at level 99") {
		t.Errorf("records of a newer format were accepted: %v", err)
	}
}

func TestARestartedCandidateDoesNotWaitForItsOldLease(t *testing.T) {
	etcd := member.Client(t)
	self := Candidate{Name: "pd-1", Addr: "pd-1:7510"}
	killed, err := Campaign(t.Context(), etcd, self, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	again, err := Campaign(ctx, etcd, self, time.Hour)
	if err != nil {
		t.Fatalf("it does not take over from itself: %v", err)
	}
	defer again.Resign()
	if _, err := killed.Admit(t.Context(), testCluster, request("x", 1, 1)); !errors.Is(err, ErrDeposed) {
		t.Errorf("the earlier life still writes: %v", err)
	}
}

func TestFollowersLearnTheLeader(t *testing.T) {
	etcd := member.Client(t)
	first := newTerm(t, etcd, "a")
	ctx, cancel := context.WithCancel(t.Context())
	seen := make(chan Election, 100)
	ended := make(chan error, 1)
	go func() { ended <- Follow(ctx, etcd, func(e Election) { seen <- e }) }()

	elected := make(chan error, 1)
	go func() {
		_, err := Campaign(ctx, etcd, Candidate{Name: "b", Addr: "b:7510"}, leaseTTL)
		elected <- err
	}()
	waitFor(t, seen, func(e Election) bool {
		return e.Leader.Name == "a" && slices.Equal(e.Addrs(), []string{"a:7510", "b:7510"})
	})
	first.Resign()
	waitFor(t, seen, func(e Election) bool { return e.Leader.Name == "b" && len(e.All) == 1 })
	if err := <-elected; err != nil {
		t.Error(err)
	}
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("following ended with %v", err)
	}
}

func waitFor(t *testing.T, seen <-chan Election, want func(Election) bool) {
	t.Helper()
	deadline := time.After(time.Minute)
	for {
		select {
		case e := <-seen:
			if want(e) {
				return
			}
		case <-deadline:
			t.Fatal("did not come within a minute")
		}
	}
}
