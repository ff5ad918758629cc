package hop_test

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/hop"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// startRelay returns a caller that reaches the target, store 2, through the relay.
func startRelay(t *testing.T, c credentials.TransportCredentials) (caller hop.Caller, relay, target *rig) {
	target = start(t, c)
	relay = startWithPeers(t, c, map[ident.StoreID]string{2: target.address})
	via := &hop.Relay{Address: relay.address, Target: 2}
	return hop.Caller{Address: target.address, Credentials: c, Cluster: 7, Via: via, Dial: nettest.Dial}, relay, target
}

func TestARelayedStreamWorksUntilAnyOfTheThreeEndsIt(t *testing.T) {
	for name, newCredentials := range protections {
		for _, ends := range []string{"caller", "relay", "target"} {
			t.Run(name+"/"+ends, func(t *testing.T) {
				waittest.InVirtualTime(t, func(t *testing.T) {
					caller, relay, target := startRelay(t, newCredentials(t))
					ctx, cancel := context.WithCancel(t.Context())
					defer cancel()
					s, err := kvpb.NewShardsClient(caller).Serve(ctx)
					if err != nil {
						t.Fatal(err)
					}
					echo(t, s, bytes.Repeat([]byte("large"), 1<<18))
					if n := relay.hops.Relayed(); n != 1 {
						t.Errorf("%d relayed connections", n)
					}

					map[string]func(){"caller": cancel, "relay": relay.hops.Close, "target": target.hops.Close}[ends]()
					if _, err := s.Recv(); err == nil {
						t.Error("the stream goes on")
					}
					<-target.left
					waittest.Until(t, "the relay frees the connection", func() bool { return relay.hops.Relayed() == 0 })
				})
			})
		}
	}
}

// The refusal comes before the stream opens, so no call gets an unknown outcome.
func TestARelayLeadsOnlyToRunningStoresOfItsCluster(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for name, change := range map[string]func(*hop.Caller, *rig){
			"unknown store":   func(c *hop.Caller, _ *rig) { c.Via.Target = 3 },
			"another cluster": func(c *hop.Caller, _ *rig) { c.Cluster = 8 },
			"stopped store": func(c *hop.Caller, target *rig) {
				echo(t, open(t, t.Context(), target, c.Credentials), []byte("serving"))
				target.grpc.Stop()
			},
		} {
			caller, _, target := startRelay(t, insecure.NewCredentials())
			change(&caller, target)
			_, err := kvpb.NewShardsClient(caller).Serve(t.Context())
			if err == nil || !strings.Contains(err.Error(), "relay through") {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}
