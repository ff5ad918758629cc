package pd

import (
	"context"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestOldRecordsWithoutAuthenticationReachNoRouter(t *testing.T) {
	t.Parallel()
	config := Config{InitialStores: 1, Shards: 1}
	p := startOn(t, member.Client(t), config)
	store, stop := startStore(t, []string{p.Addr()}, "x")
	waitRunning(t, open(t, p.Addr()), 1)
	stop()
	p.stop(t)
	p = startOn(t, member.Client(t), config)
	waitReady(t, p)
	driver := stub(t, p.Addr())
	watch := func(ctx context.Context) error {
		routes, err := driver.WatchRoutes(ctx, &pdpb.WatchRoutesRequest{WithAccess: true, KnowsNamespaces: true, NewestLevel: uint32(level.Newest)})
		if err == nil {
			_, err = routes.Recv()
		}
		return err
	}
	brief, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	if watch(brief) == nil {
		t.Fatal("a router got the policy before any store had reported")
	}

	heartbeat, _ := driver.Heartbeat(t.Context())
	heartbeat.Send(&pdpb.StoreReport{Identity: store.identity})
	heartbeat.Send(&pdpb.StoreReport{Full: true, Copy: &pdpb.RecordsCopy{Term: 1, Version: 1 << 30}})
	waittest.UntilNil(t, "the records count as outdated", func() error {
		if term := p.leading(); term == nil || !term.copies.outdated {
			return meta.ErrDeposed
		}
		return nil
	})
	wantError(t, watch(slowCall(t)), "miructl pd recover")
}

func TestOnlyATrustedStoreGetsTheHashesOfPasswords(t *testing.T) {
	t.Parallel()
	p := startOn(t, member.Client(t), protected(t))
	waitReady(t, p)
	for _, trusted := range []bool{false, true} {
		feed := &copyFeed{term: p.leading(), trusted: trusted}
		feed.wanted.Store(true)
		sent, err := feed.next()
		if err != nil {
			t.Fatal(err)
		}
		got, err := meta.Image(sent.Records).Decode()
		if err != nil || !got.Access.Enabled || (len(got.Access.Users) > 0) != trusted {
			t.Errorf("trusted %v: the copy has %v, %v", trusted, got.Access, err)
		}
	}
}
