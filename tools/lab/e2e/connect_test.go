package e2e

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/miruvor/miruvor/internal/net/hop"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
)

type secured = credentials.TransportCredentials

// connectors holds one way to connect for each kind of client.
var connectors = map[string]func(context.Context, string, secured) error{
	"router": func(ctx context.Context, addr string, creds secured) error {
		c, err := client.Open(ctx, addr, client.Options{Credentials: creds, Timeout: time.Minute})
		if err != nil {
			return err
		}
		return c.Close()
	},
	"placement driver": func(ctx context.Context, addr string, creds secured) error {
		c, err := pdclient.Find(ctx, []string{addr}, pdclient.Options{Credentials: creds})
		if err != nil {
			return err
		}
		return c.Close()
	},
	"store": func(ctx context.Context, addr string, creds secured) error {
		_, err := kvpb.NewShardsClient(hop.Caller{Address: addr, Credentials: creds}).Serve(ctx)
		return err
	},
}

type selfDiscovery struct {
	pdpb.UnimplementedDiscoveryServer
	addr string
}

func (d selfDiscovery) Discover(context.Context, *pdpb.DiscoverRequest) (*pdpb.DiscoverResponse, error) {
	return &pdpb.DiscoverResponse{Pds: []string{d.addr}}, nil
}

// serveAllClients starts a server that all clients can connect to.
func serveAllClients(t *testing.T, creds secured) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	hops := hop.NewServer()
	g := grpc.NewServer(hops.WrapCredentials(creds))
	healthpb.RegisterHealthServer(g, health.NewServer())
	pdpb.RegisterDiscoveryServer(g, selfDiscovery{addr: l.Addr().String()})
	kvpb.RegisterKVServer(g, kvpb.UnimplementedKVServer{})
	go g.Serve(l)
	t.Cleanup(hops.Close)
	t.Cleanup(g.Stop)
	return l.Addr().String()
}

func TestEveryClientSurvivesASlowHandshake(t *testing.T) {
	slowtest.Skip(t)
	config := tlstest.Certificate(t)
	slow := config.Clone()
	slow.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		time.Sleep(4 * time.Second) // the delay is the fault under test
		return nil, nil
	}
	addr := serveAllClients(t, credentials.NewTLS(slow))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var all sync.WaitGroup
	for name, connect := range connectors {
		all.Go(func() {
			for connect(ctx, addr, credentials.NewTLS(config)) != nil {
				if ctx.Err() != nil {
					t.Errorf("the client of a %s never connects", name)
					return
				}
			}
		})
	}
	all.Wait()
}

func TestEveryClientExplainsMismatchedTLS(t *testing.T) {
	slowtest.Skip(t)
	config := tlstest.Certificate(t)
	plain, full := insecure.NewCredentials(), credentials.NewTLS(config)
	for hint, sides := range map[string]struct{ server, client secured }{
		"does the server require TLS?":     {full, plain},
		"does the server run without TLS?": {plain, full},
		"requires a client certificate":    {full, credentials.NewTLS(&tls.Config{RootCAs: config.RootCAs})},
		"server's certificate authority":   {full, credentials.NewTLS(&tls.Config{RootCAs: tlstest.Certificate(t).RootCAs})},
	} {
		addr := serveAllClients(t, sides.server)
		for name, connect := range connectors {
			waittest.UntilNil(t, "the client of a "+name+" says: "+hint, func() error {
				ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
				defer cancel()
				if said := fmt.Sprint(connect(ctx, addr, sides.client)); !strings.Contains(said, hint) {
					return fmt.Errorf("it says: %s", said)
				}
				return nil
			})
		}
	}
}
