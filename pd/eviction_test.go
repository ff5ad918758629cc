package pd

import (
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestStoresLearnEachRevisionOfTheAccessPolicy(t *testing.T) {
	t.Parallel()
	addr := startOn(t, member.Client(t), Config{Shards: 1, InitialStores: 1}).Addr()
	s := newFakeStore(t, []string{addr}, "dir")
	s.identity.NewestLevel = uint32(level.Newest)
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
