package meta

import (
	"errors"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
)

// formedShard is the only shard of a cluster on stores 1 to 3, formed.
func formedShard(t *testing.T, term *Term) Shard {
	t.Helper()
	for done := false; !done; {
		var err error
		if done, err = term.Bootstrap(t.Context(), settings(1), []ident.StoreID{1, 2, 3}, nil); err != nil {
			t.Fatal(err)
		}
	}
	p, err := term.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	f := &metapb.Formation{Generation: 1}
	for s := uint64(1); s <= 3; s++ {
		f.Members = append(f.Members, &metapb.Peer{Id: uint64(ident.NewPeerID(ident.StoreID(s), 1, 1)), Store: s})
	}
	formed, err := term.Form(t.Context(), []Formed{{p.Shards[0], f}})
	if err != nil {
		t.Fatal(err)
	}
	return formed[0]
}

func TestStoresJoinAndLeaveAShard(t *testing.T) {
	term := newTerm(t, member.Client(t), "a")
	before := formedShard(t, term)
	wants := func(s Shard, err error, stores ...uint64) {
		t.Helper()
		if err != nil || !slices.Equal(s.Stores, stores) {
			t.Fatalf("got stores %v, want %v: %v", s.Stores, stores, err)
		}
		p, err := term.Read(t.Context())
		if err != nil || !slices.Equal(p.Shards[0].Stores, stores) || p.Shards[0].Revision != s.Revision {
			t.Fatalf("etcd holds %v at %d, want %v at %d: %v", p.Shards[0].Stores, p.Shards[0].Revision, stores, s.Revision, err)
		}
	}
	added, err := term.AddStore(t.Context(), before, 4)
	wants(added, err, 1, 2, 3, 4)
	again, err := term.AddStore(t.Context(), added, 4)
	wants(again, err, 1, 2, 3, 4)
	dropped, err := term.DropStore(t.Context(), added, 2, 17)
	wants(dropped, err, 1, 3, 4)
	again, err = term.DropStore(t.Context(), dropped, 2, 17)
	wants(again, err, 1, 3, 4)
	again, err = term.AddStore(t.Context(), again, 2)
	wants(again, err, 1, 3, 4, 2)
	if again.LeftAt != 17 {
		t.Errorf("the record says that the last store left at %d", again.LeftAt)
	}

	// A plan based on an older record fails.
	if _, err := term.DropStore(t.Context(), added, 1, 17); !errors.Is(err, ErrConflict) {
		t.Errorf("dropped a store from a record that has changed: %v", err)
	}
	if _, err := term.AddStore(t.Context(), before, 5); !errors.Is(err, ErrConflict) {
		t.Errorf("added a store to a record that has changed: %v", err)
	}
}

func TestADeposedLeaderChangesNoStores(t *testing.T) {
	etcd := member.Client(t)
	term := newTerm(t, etcd, "a")
	s := formedShard(t, term)
	term.Resign()
	newTerm(t, etcd, "b")
	if _, err := term.AddStore(t.Context(), s, 4); !errors.Is(err, ErrDeposed) {
		t.Errorf("a deposed leader added a store: %v", err)
	}
}

func TestStoresPerShardAreBounded(t *testing.T) {
	term := newTerm(t, member.Client(t), "a")
	s := formedShard(t, term)
	var err error
	for id := ident.StoreID(4); err == nil && id < 100; id++ {
		s, err = term.AddStore(t.Context(), s, id)
	}
	if err == nil || len(s.Stores) != maxShardStores {
		t.Errorf("%d stores: %v", len(s.Stores), err)
	}
}
