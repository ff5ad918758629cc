package rpc_test

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/proto/relaypb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestMessagesOfUnknownCallersAreBoundedBeforeDecoding(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const many = 100_000
		token, secret := access.NewToken("ci")
		h := livetest.OpenWithPolicy(t, &pdpb.AccessPolicy{Enabled: true, Users: []*pdpb.User{{Name: "ann", Tokens: []*pdpb.Secret{secret}}}})
		batch := &kvpb.BatchWriteRequest{Writes: make([]*kvpb.Write, many)}
		for method, request := range map[string]proto.Message{
			kvpb.KV_Stream_FullMethodName:          &kvpb.Requests{Requests: []*kvpb.Request{{Id: 1, Call: &kvpb.Request_BatchWrite{BatchWrite: batch}}}},
			pdpb.Discovery_Discover_FullMethodName: &pdpb.DiscoverRequest{CertificateIssues: make([]*pdpb.Finding, many)},
			relaypb.Relay_Forward_FullMethodName:   &relaypb.ForwardRequest{Ops: make([]*relaypb.Op, many)},
		} {
			stream, err := h.Conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, method)
			if err != nil {
				t.Fatal(err)
			}
			stream.SendMsg(request)
			if err := stream.RecvMsg(&kvpb.Responses{}); !strings.Contains(status.Convert(err).Message(), "too many fields") {
				t.Errorf("%s: %v", method, err)
			}
		}
		_, err := h.KV.Put(t.Context(), &kvpb.PutRequest{Key: []byte("a"), Value: bytes.Repeat([]byte("\n\x00"), many)})
		if livetest.ReasonOf(t, err) != kvpb.Reason_REASON_UNAUTHENTICATED {
			t.Errorf("a large value: %v", err)
		}
		_, err = h.KV.BatchWrite(metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+token), batch)
		if livetest.ReasonOf(t, err) != kvpb.Reason_REASON_TOO_LARGE {
			t.Errorf("a user's batch: %v", err)
		}
	})
}

func TestAnOpenClusterIgnoresCredentialsOfBoundedSize(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.OpenWithPolicy(t, &pdpb.AccessPolicy{})
		for _, size := range []int{1, 32 << 10, 1 << 20} {
			ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+strings.Repeat("x", size))
			if _, err := h.KV.Get(ctx, &kvpb.GetRequest{Key: []byte("a")}); (err == nil) != (size < 1<<20) {
				t.Errorf("a header of %d bytes: %v", size, err)
			}
		}
	})
}

func TestExcessGRPCClientIsRejected(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 4, router.Config{MaxClients: 1})
		h.Put(t, "k", "v")
		another, err := grpc.NewClient(h.Router.Addr(), append(callstream.DialOptions(insecure.NewCredentials()), grpc.WithContextDialer(nettest.Dial))...)
		if err != nil {
			t.Fatal(err)
		}
		defer another.Close()
		_, err = kvpb.NewKVClient(another).Get(livetest.Within(t, 10*time.Second), &kvpb.GetRequest{Key: []byte("k")})
		if livetest.ReasonOf(t, err) != kvpb.Reason_REASON_BUSY || !strings.Contains(err.Error(), "1 gRPC connections, its maximum") {
			t.Fatal(err)
		}
		h.Conn.Close()
		waittest.Until(t, "there is room again", func() bool {
			_, err := kvpb.NewKVClient(another).Get(livetest.Within(t, time.Second), &kvpb.GetRequest{Key: []byte("k")})
			return err == nil
		})
	})
}
