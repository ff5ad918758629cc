package client

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// policyPD sends one policy on each stream, and then ends it.
type policyPD struct {
	pdpb.UnimplementedPDServer
	policies chan *pdpb.AccessPolicy
}

func (p policyPD) WatchRoutes(_ *pdpb.WatchRoutesRequest, stream pdpb.PD_WatchRoutesServer) error {
	return stream.Send(&pdpb.RouteUpdate{Access: <-p.policies})
}

func TestAWatchSkipsDriversWithOlderUsersOrNone(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		pd := policyPD{policies: make(chan *pdpb.AccessPolicy, 5)}
		for _, p := range []*pdpb.AccessPolicy{nil, {Revision: 7, Enabled: true}, nil, {Revision: 3, Enabled: true}, {Revision: 8}} {
			pd.policies <- p
		}
		close(pd.policies)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var got []uint64
		open(t, nil, serve(t, pd)).WatchRoutesAndAccess(ctx, func(*pdpb.RouteUpdate) {}, func(p *pdpb.AccessPolicy) {
			if got = append(got, p.Revision); len(got) == 3 {
				cancel()
			}
		})
		if !slices.Equal(got, []uint64{0, 7, 8}) {
			t.Errorf("enforced the revisions %v", got)
		}
	})
}

// distrustingPD rejects a stream for each nil in its list, and otherwise sends one policy.
type distrustingPD policyPD

func (p distrustingPD) WatchRoutes(_ *pdpb.WatchRoutesRequest, stream pdpb.PD_WatchRoutesServer) error {
	if policy := <-p.policies; policy != nil {
		return stream.Send(&pdpb.RouteUpdate{Access: policy})
	}
	return Untrusted.Err("no node certificate")
}

func TestDistrustRefusesOnlyARouterWithoutUsers(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		pd := distrustingPD{policies: make(chan *pdpb.AccessPolicy, 7)}
		for _, p := range []*pdpb.AccessPolicy{nil, nil, nil, {Revision: 7}, nil, nil, {Revision: 8}} {
			pd.policies <- p
		}
		close(pd.policies)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		c := open(t, nil, serve(t, pd))
		watch := func() error {
			return c.WatchRoutesAndAccess(ctx, func(*pdpb.RouteUpdate) {}, func(p *pdpb.AccessPolicy) {
				if p.Revision == 8 {
					cancel()
				}
			})
		}
		if err := watch(); !Refused(err) || !strings.Contains(err.Error(), "no node certificate") {
			t.Errorf("a new router gets %v", err)
		}
		if err := watch(); Refused(err) {
			t.Errorf("a serving router gets %v", err)
		}
	})
}
