package coord_test

import (
	"errors"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/coord"
)

func TestOnlyAClaimThatStillHasItsKeyIsResumed(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(*fixture, *coord.Claim)
		resumes   bool
	}{
		"nothing": {func(*fixture, *coord.Claim) {}, true},
		"release": {func(f *fixture, c *coord.Claim) { f.must(c.Release(f.t.Context())) }, false},
		"resume":  {func(f *fixture, c *coord.Claim) { f.claimed(c.Resume(f.t.Context())) }, false},
		"successor": {func(f *fixture, _ *coord.Claim) {
			f.remove("lock")
			f.claimed(coord.NewMutex(f.kv, "lock", lasting).Lock(f.t.Context()))
		}, false},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			f := open(t, client.Options{})
			claim := f.claimed(coord.NewMutex(f.kv, "lock", brief).Lock(t.Context()))
			f.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) { return nil, true })
			f.awaitLoss(claim)
			f.Play(nil)
			c.meanwhile(f, claim)
			next, err := claim.Resume(t.Context())
			if !c.resumes {
				if !errors.Is(err, coord.ErrLost) {
					t.Errorf("safety violation: after a %s, Resume returns %v", name, err)
				}
				return
			}
			f.must(err)
			if next.Err() != nil || next.Fence() != claim.Fence() || !errors.Is(claim.Err(), coord.ErrLapsed) {
				t.Errorf("the new claim has the error %v and the fence %d, and the old one %v and %d", next.Err(), next.Fence(), claim.Err(), claim.Fence())
			}
			f.must(claim.Release(t.Context()))
			if !errors.Is(next.Err(), coord.ErrReleased) || f.value("lock") != "" {
				t.Errorf("safety violation: after the release of the old claim, the new one has the error %v", next.Err())
			}
		})
	}
}
