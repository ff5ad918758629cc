package pd

import (
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// The calls go through a follower, which must forward the caller's cluster ID.
func TestEveryCallFromAnotherClusterIsRefused(t *testing.T) {
	leader, _, conn := pair(t, Config{})
	ctx := client.Caller{Cluster: 0xbad, Member: "router at r:1"}.Outgoing(t.Context())
	for _, service := range []grpc.ServiceDesc{pdpb.PD_ServiceDesc, pdpb.Placement_ServiceDesc} {
		var names []string
		for _, m := range service.Methods {
			names = append(names, m.MethodName)
		}
		for _, s := range service.Streams {
			names = append(names, s.StreamName)
		}
		for _, name := range names {
			method := "/" + service.ServiceName + "/" + name
			if method == pdpb.PD_OfferRecords_FullMethodName {
				continue // it is meant for a driver that has lost its cluster
			}
			newRequest, newResponse, err := client.Messages(method)
			if err != nil {
				t.Fatal(err)
			}
			if needsLeader(method) {
				err = conn.Invoke(ctx, method, newRequest(), newResponse())
			} else {
				_, err = stub(t, leader.Addr()).Discover(ctx, &pdpb.DiscoverRequest{})
			}
			if err == nil || !strings.Contains(err.Error(), "not to cluster 0000000000000bad") {
				t.Errorf("%s: %v", method, err)
			}
		}
	}
}

// A store that sends no cluster ID in the metadata would stop at a refusal.
func TestAForeignStoreGetsARetryableError(t *testing.T) {
	_, _, conn := pair(t, Config{})
	pd := pdpb.NewPDClient(conn)
	identity := &pdpb.RegisterRequest{Cluster: 0xbad, Store: 1, Addr: "s:1", DirectoryId: "d", Boot: 1}
	_, registered := pd.Register(t.Context(), identity)
	stream, err := pd.Heartbeat(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	stream.Send(&pdpb.StoreReport{Identity: identity})
	_, reported := stream.Recv()
	for _, err := range []error{registered, reported} {
		if err == nil || client.Refused(err) || !strings.Contains(err.Error(), "wrong cluster") {
			t.Errorf("got %v, want an error that names the cause and is not final", err)
		}
	}
}
