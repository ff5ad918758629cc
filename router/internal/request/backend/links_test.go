package backend_test

import (
	"errors"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/net/hop"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/backend"
	"github.com/miruvor/miruvor/router/routertest"
)

// startRelay runs a store that relays every connection to target.
func startRelay(t *testing.T, target *routertest.Store) (*hop.Server, string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	hops := hop.NewServer()
	hops.Locate = func(ident.StoreID) string { return target.Addr }
	kvpb.RegisterShardsServer(hops, target)
	server := grpc.NewServer(hops.WrapCredentials(insecure.NewCredentials()))
	go server.Serve(listener)
	t.Cleanup(hops.Close)
	t.Cleanup(server.Stop)
	return hops, listener.Addr().String()
}

func TestAStoreIsReachedThroughAnotherWhileItsLinkIsBroken(t *testing.T) {
	c := routertest.New(t, 3, 1)
	leader, refusesToRelay := c.Stores[0], c.Stores[1]
	direct := c.Stores[2] // stands for the leader's port as the router sees it
	direct.Kill()
	relay, relayAddr := startRelay(t, leader)
	p := newPool(t, backend.Config{})
	p.Keep(map[ident.StoreID]string{1: direct.Addr, 2: refusesToRelay.Addr, 3: relayAddr})
	awaitVia := func(via ident.StoreID) {
		t.Helper()
		waittest.Until(t, "store 1 is reported with relay "+via.String(), func() bool {
			links := p.BrokenLinks()
			return len(links) == 1 && links[0].Store == 1 && links[0].Via == via
		})
	}

	awaitVia(3)
	to := make(owner, 1)
	if err := p.Send(1, direct.Addr, put(c, "k", to)); err != nil || p.Err(1) != nil {
		t.Fatal(err, p.Err(1))
	}
	if call := <-to; call.Fate != callstream.Answered || !call.Response.GetPut().GetApplied() {
		t.Fatalf("%v %v %v", call.Fate, call.Response, call.Cause)
	}

	direct.Start()
	waittest.Until(t, "the relay is closed", func() bool { return len(p.BrokenLinks()) == 0 && relay.Relayed() == 0 })

	direct.Kill()
	awaitVia(3)
	if err := p.Send(1, direct.Addr, put(c, "k", to)); err != nil || (<-to).Fate != callstream.Answered {
		t.Fatalf("a call through the second relay has failed: %v", err)
	}
	reached := time.Now()
	leader.Kill()
	awaitVia(0)
	waittest.Until(t, "the store counts as unreachable since the relay failed", func() bool {
		down, ok := errors.AsType[*callstream.DownError](p.Err(1))
		return ok && down.Since.After(reached)
	})
}
