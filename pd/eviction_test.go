package pd

import (
	"testing"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestStoresLearnEachRevisionOfTheAccessPolicy(t *testing.T) {
	t.Parallel()
	addr := startOn(t, member.Client(t), Config{Shards: 1, InitialStores: 1}).Addr()
	s := newFakeStore(t, []string{addr}, "dir")
	s.run()
	c := open(t, addr)
	waitRunning(t, c, 1)
	for keys := range uint64(2) {
		revision, err := c.EditAccess(slowCall(t), func(p *pdpb.AccessPolicy) error {
			p.Quota = &pdpb.Quota{Keys: keys + 1}
			return nil
		})
		if err != nil || revision == 0 {
			t.Fatalf("revision %d: %v", revision, err)
		}
		waittest.Until(t, "the store is told", func() bool { return s.accessRevision.Load() == revision })
	}
}

// L18: the stores would otherwise suspend routers that have no way to catch up.
func TestStoresGetNoRevisionBeforeRoutersCanGetIt(t *testing.T) {
	t.Parallel()
	config := protected(t)
	config.InitialStores, config.Shards = 3, 1
	p := startOn(t, member.Client(t), config)
	var stores []*fakeStore
	var stops []func()
	for _, directory := range []string{"a", "b", "c"} {
		s := newFakeStore(t, []string{p.Addr()}, directory)
		stores, stops = append(stores, s), append(stops, s.run())
	}
	waitRunning(t, openAs(t, p.Addr(), tlsconfig.Files{}, "admin", "admin-secret"), 1)
	for _, stop := range stops {
		stop()
	}
	p.stop(t)
	p = startOn(t, member.Client(t), config)
	waitReady(t, p)

	// The first store's copy is empty, so it vouches for nothing.
	report := func(s *fakeStore, saved *pdpb.RecordsCopy) (revision uint64) {
		heartbeat, _ := stub(t, p.Addr()).Heartbeat(slowCall(t))
		_ = heartbeat.Send(&pdpb.StoreReport{Identity: s.identity})
		_ = heartbeat.Send(&pdpb.StoreReport{Full: true, Copy: saved})
		for {
			resp, err := heartbeat.Recv()
			if err != nil {
				t.Fatal(err)
			}
			if resp.AccessRevision > 0 || resp.Copy.GetVersion() > 0 {
				return resp.AccessRevision
			}
		}
	}
	if revision := report(stores[0], &pdpb.RecordsCopy{}); revision != 0 {
		t.Errorf("a store got revision %d while routers had to wait", revision)
	}
	if report(stores[1], stores[1].saved) == 0 {
		t.Error("a store that vouches got no revision")
	}
}
