package pd

import (
	"context"
	"fmt"
	"math"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// startRouter reports one revision of the policy. Stop announces the end, and cut does not.
func startRouter(t *testing.T, p *process, addr string, revision uint64) (stop, cut func()) {
	ctx, stop := context.WithCancel(t.Context())
	c := open(t, p.Addr())
	go c.ReportRouter(ctx, &pdpb.RouterReport{GrpcAddr: addr, NewestLevel: uint32(level.Newest)}, func() (*pdpb.RouterState, <-chan struct{}) {
		return &pdpb.RouterState{AccessRevision: revision}, nil
	})
	return stop, func() { c.Close() }
}

func waitRoster(t *testing.T, p *process, routers int) {
	t.Helper()
	waittest.UntilNil(t, "the routers are stored", func() error {
		if all, err := p.leading().metaTerm.ReadRouters(t.Context()); err != nil || len(all) != routers {
			return fmt.Errorf("%v, %v", all, err)
		}
		return nil
	})
}

func TestChangesOfAccessNameARouterThatLeftWithoutStopping(t *testing.T) {
	a, b, _ := pair(t, protected(t))
	stop, _ := startRouter(t, a, "current:1", math.MaxUint64)
	_, cut := startRouter(t, a, "stale:1", 0)
	waitRoster(t, a, 2)
	if found, err := open(t, a.Addr()).Discover(slowCall(t)); err != nil || found.Routers[0].State != nil {
		t.Errorf("clients discover %v, %v", found, err)
	}
	wantStale := func(got []*pdpb.UnconfirmedRouter, err error) {
		t.Helper()
		if len(got) != 1 || got[0].Addr != "stale:1" {
			t.Errorf("unconfirmed are %v, %v", got, err)
		}
	}
	admin := openAs(t, b.Addr(), tlsconfig.Files{}, "admin", "admin-secret")
	changed, err := admin.ChangeAccess(slowCall(t), addUser("ann"))
	wantStale(changed.GetUnconfirmed(), err)
	wantError(t, admin.Placement().ForgetRouter(slowCall(t), "other:1"), "no router at")

	cut()
	stop()
	waitRoster(t, a, 1)
	a.stop(t)
	waitLeads(t, b)
	b.leading().withView(func(v *cluster.View) {
		if got := v.RouterLevel(cluster.RouterID{Addr: "stale:1"}); got != level.Newest {
			t.Errorf("the next driver takes the router for one of level %d", got)
		}
	})
	secret, _ := access.HashPassword("new", 1)
	set, err := openAs(t, b.Addr(), tlsconfig.Files{}, "ann", "ann-secret").SetPassword(slowCall(t), secret)
	wantStale(set.GetUnconfirmed(), err)

	if err := admin.Placement().ForgetRouter(slowCall(t), "stale:1"); err != nil {
		t.Fatal(err)
	}
	waitRoster(t, b, 0)
}
