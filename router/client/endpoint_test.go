package client_test

import (
	"strings"
	"testing"

	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/client"
)

// portsResolver gives a name such as ports-7400-7401 one loopback address for each port.
type portsResolver struct{ resolver.Builder }

func (r portsResolver) Build(target resolver.Target, conn resolver.ClientConn, o resolver.BuildOptions) (resolver.Resolver, error) {
	host, _, _ := strings.Cut(target.Endpoint(), ":")
	ports, ok := strings.CutPrefix(host, "ports-")
	if !ok {
		return r.Builder.Build(target, conn, o)
	}
	var state resolver.State
	for port := range strings.SplitSeq(ports, "-") {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: "127.0.0.1:" + port})
	}
	fixed := manual.NewBuilderWithScheme("dns")
	fixed.InitialState(state)
	return fixed.Build(target, conn, o)
}

func TestClientsSpreadOverTheAddressesOfAHostName(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		routers := []*fake{start(t, newData()), start(t, newData())}
		name := "ports"
		for _, f := range routers {
			name += "-" + strings.TrimPrefix(f.addr, "127.0.0.1:")
		}
		for range 40 {
			if _, err := open(t, client.Options{}, &fake{addr: name + ":1"}).Increment(t.Context(), hot, 1); err != nil {
				t.Fatal(err)
			}
		}
		for _, f := range routers {
			if _, found, err := open(t, client.Options{}, f).Get(t.Context(), hot); !found {
				t.Errorf("no client has used %s: %v", f.addr, err)
			}
		}
	})
}
