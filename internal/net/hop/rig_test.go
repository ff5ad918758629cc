package hop_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/hop"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// store answers every call by its key; some keys make it do something else.
type store struct {
	kvpb.UnimplementedShardsServer

	left chan error // why each stream ended, as the store saw it
}

func (s *store) Serve(stream grpc.BidiStreamingServer[kvpb.Requests, kvpb.Responses]) error {
	err := s.serve(stream)
	s.left <- err
	return err
}

func (*store) serve(stream grpc.BidiStreamingServer[kvpb.Requests, kvpb.Responses]) error {
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		answer := &kvpb.Responses{}
		for _, r := range m.Requests {
			key := r.GetGet().GetKey()
			if string(key) == "quote" {
				return status.Errorf(codes.NotFound, "no key \xff")
			}
			if string(key) == "refuse" {
				refused, err := status.New(codes.FailedPrecondition, "no").WithDetails(&kvpb.ErrorDetail{Message: "because"})
				if err != nil {
					return err
				}
				return refused.Err()
			}
			answer.Responses = append(answer.Responses, &kvpb.Response{
				Id: r.Id, Answer: &kvpb.Response_Get{Get: &kvpb.GetResponse{Value: key}},
			})
		}
		if err := stream.Send(answer); err != nil {
			return err
		}
	}
}

type rig struct {
	*store

	address string
	hops    *hop.Server
	grpc    *grpc.Server
}

// start serves the store and gRPC's own health service on one port.
func start(t testing.TB, c credentials.TransportCredentials) *rig {
	t.Helper()
	return startWithPeers(t, c, nil)
}

// startWithPeers starts a store that relays connections to the peers.
func startWithPeers(t testing.TB, c credentials.TransportCredentials, peers map[ident.StoreID]string) *rig {
	t.Helper()
	listener, err := nettest.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &rig{store: &store{left: make(chan error, 16)}, address: listener.Addr().String(), hops: hop.NewServer()}
	r.hops.Cluster, r.hops.Dial = 7, nettest.Dial
	r.hops.Locate = func(id ident.StoreID) string { return peers[id] }
	kvpb.RegisterShardsServer(r.hops, r.store)
	r.grpc = grpc.NewServer(r.hops.WrapCredentials(c))
	grpc_health_v1.RegisterHealthServer(r.grpc, health.NewServer())
	go func() { _ = r.grpc.Serve(listener) }() // ends with Stop
	t.Cleanup(func() {
		r.grpc.Stop()
		r.hops.Close()
	})
	return r
}

func callerOf(address string, c credentials.TransportCredentials) hop.Caller {
	return hop.Caller{Address: address, Credentials: c, Dial: nettest.Dial}
}

type calls = grpc.BidiStreamingClient[kvpb.Requests, kvpb.Responses]

func open(t testing.TB, ctx context.Context, r *rig, c credentials.TransportCredentials) calls {
	t.Helper()
	s, err := kvpb.NewShardsClient(callerOf(r.address, c)).Serve(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func get(key []byte) *kvpb.Requests {
	return &kvpb.Requests{Requests: []*kvpb.Request{{Id: 7, Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: key}}}}}
}

// echo has the store say a key, and checks that it does.
func echo(t testing.TB, s calls, key []byte) {
	t.Helper()
	if err := s.Send(get(key)); err != nil {
		t.Fatal(err)
	}
	answer, err := s.Recv()
	if err != nil {
		t.Fatal(err)
	}
	if got := answer.Responses[0]; got.Id != 7 || !bytes.Equal(got.GetGet().GetValue(), key) {
		t.Fatalf("a key of %d bytes came back with %d", len(key), len(got.GetGet().GetValue()))
	}
}
