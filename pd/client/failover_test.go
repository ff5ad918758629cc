package client

import (
	"context"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// The client cannot reach the leader's advertised address, so it calls the driver that sent
// the hint.
func TestAnUnreachableLeaderIsCalledThroughAFollower(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := startPD(t, "127.0.0.1:0")
		a.passes = true
		a.setLeads(false, "127.0.0.1:1")
		c := open(t, nil, a.addr)
		status, err := c.ClusterStatus(t.Context())
		if err != nil || status.PdLeader != "passed on" {
			t.Errorf("%v, %v", status, err)
		}
		a.mu.Lock()
		defer a.mu.Unlock()
		if a.calls != 1 {
			t.Errorf("asked %d times where the leader is", a.calls)
		}
	})
}

// The client is configured with one driver. The others start after the client.
func TestAStreamFailsOverToDiscoveredEndpoints(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a, b := startPD(t, "127.0.0.1:0"), startPD(t, "127.0.0.1:0")
		tell := func(others ...string) {
			a.mu.Lock()
			defer a.mu.Unlock()
			a.others = others
		}
		tell(a.addr)
		a.setLeads(true, "")
		c := open(t, nil, a.addr)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		ended := make(chan error, 1)
		go func() {
			ended <- c.AttachRouter(ctx, &pdpb.RouterReport{GrpcAddr: "r:1"})
		}()
		knows := func(drivers int) func() bool {
			return func() bool {
				c.mu.Lock()
				defer c.mu.Unlock()
				return len(c.learned) == drivers
			}
		}
		waittest.Until(t, "the client has learned of the only one", knows(1))
		tell(a.addr, b.addr)
		waittest.Until(t, "the client has learned of the other", knows(2))
		tell(a.addr) // the other is down for a moment
		found, err := c.identify(t.Context(), c.endpointOf(t, a.addr), &pdpb.DiscoverRequest{})
		if err != nil {
			t.Fatal(err)
		}
		c.learn(found)
		if !knows(2)() {
			t.Error("the client forgot the other")
		}
		b.setLeads(true, "")
		a.stop()
		waittest.Until(t, "the router is attached to the other", func() bool {
			b.mu.Lock()
			defer b.mu.Unlock()
			return b.routers == 1
		})
		cancel()
		<-ended
	})
}

func (c *Client) endpointOf(t *testing.T, addr string) endpoint {
	t.Helper()
	conn, err := c.conn(addr)
	if err != nil {
		t.Fatal(err)
	}
	return endpoint{addr, conn}
}
