package router_test

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/proto/relaypb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
)

type fixedPolicy struct {
	routertest.Placement
	policy *pdpb.AccessPolicy
}

func (p fixedPolicy) WatchRoutesAndAccess(ctx context.Context, apply func(*pdpb.RouteUpdate), enforce func(*pdpb.AccessPolicy)) error {
	enforce(p.policy)
	return p.WatchRoutes(ctx, apply)
}

func (fixedPolicy) EditAccess(context.Context, func(*pdpb.AccessPolicy) error) (uint64, error) {
	return 0, status.Error(codes.Unimplemented, "the policy is fixed")
}

func openWith(t *testing.T, policy *pdpb.AccessPolicy) *fixture {
	h := &fixture{Cluster: routertest.New(t, 3, 1)}
	h.serve(t, router.Config{Placement: fixedPolicy{routertest.Placement{Cluster: h.Cluster}, policy}})
	waittest.Until(t, "the router is ready", func() bool { return h.router.Ready() == nil })
	return h
}

func TestMessagesOfUnknownCallersAreBoundedBeforeDecoding(t *testing.T) {
	const many = 100_000
	token, secret := access.NewToken("ci")
	h := openWith(t, &pdpb.AccessPolicy{Enabled: true, Users: []*pdpb.User{{Name: "ann", Tokens: []*pdpb.Secret{secret}}}})
	batch := &kvpb.BatchWriteRequest{Writes: make([]*kvpb.Write, many)}
	for method, request := range map[string]proto.Message{
		kvpb.KV_Stream_FullMethodName:          &kvpb.Requests{Requests: []*kvpb.Request{{Id: 1, Call: &kvpb.Request_BatchWrite{BatchWrite: batch}}}},
		pdpb.Discovery_Discover_FullMethodName: &pdpb.DiscoverRequest{CertificateIssues: make([]*pdpb.Finding, many)},
		relaypb.Relay_Forward_FullMethodName:   &relaypb.ForwardRequest{Ops: make([]*relaypb.Op, many)},
	} {
		stream, err := h.conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, method)
		if err != nil {
			t.Fatal(err)
		}
		stream.SendMsg(request)
		if err := stream.RecvMsg(&kvpb.Responses{}); !strings.Contains(status.Convert(err).Message(), "too many fields") {
			t.Errorf("%s: %v", method, err)
		}
	}
	_, err := h.kv.Put(t.Context(), &kvpb.PutRequest{Key: []byte("a"), Value: bytes.Repeat([]byte("\n\x00"), many)})
	if reasonOf(t, err) != kvpb.Reason_REASON_UNAUTHENTICATED {
		t.Errorf("a large value: %v", err)
	}
	_, err = h.kv.BatchWrite(metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+token), batch)
	if reasonOf(t, err) != kvpb.Reason_REASON_TOO_LARGE {
		t.Errorf("a user's batch: %v", err)
	}
}

func TestAnOpenClusterIgnoresCredentialsOfBoundedSize(t *testing.T) {
	h := openWith(t, &pdpb.AccessPolicy{})
	for _, size := range []int{1, 32 << 10, 1 << 20} {
		ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+strings.Repeat("x", size))
		if _, err := h.kv.Get(ctx, &kvpb.GetRequest{Key: []byte("a")}); (err == nil) != (size < 1<<20) {
			t.Errorf("a header of %d bytes: %v", size, err)
		}
	}
}

func TestARefusedCallBetweenRoutersIsAudited(t *testing.T) {
	file := filepath.Join(t.TempDir(), "audit")
	h := open(t, 1, router.Config{AuditLog: file})
	_, err := relaypb.NewRelayClient(h.conn).Forward(t.Context(), &relaypb.ForwardRequest{})
	if logged, _ := os.ReadFile(file); err == nil || !bytes.Contains(logged, []byte(`"action":"forward","outcome":"refused"`)) {
		t.Errorf("%v left this in the audit log: %s", err, logged)
	}
}
