package etcd_test

import (
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// port is a whole router with the port for etcd's API, and with the etcd "etcd".
type port struct {
	*livetest.Fixture
	t        *testing.T
	policies chan *pdpb.AccessPolicy
	conn     *grpc.ClientConn
	kv       pb.KVClient
	proxied  bool // gRPC's connections look like a proxy's
	web      *http.Client
}

func policyWith(namespaces ...*pdpb.Namespace) *pdpb.AccessPolicy {
	return &pdpb.AccessPolicy{Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED, Namespaces: namespaces}
}

func theEtcd() *pdpb.Namespace { return &pdpb.Namespace{Name: "etcd", Id: 7, Etcd: true} }

func openPort(t *testing.T, c router.Config) *port {
	t.Helper()
	cluster, policies := routertest.New(t, 3, 1), make(chan *pdpb.AccessPolicy)
	t.Cleanup(func() { close(policies) })
	c.Placement = livetest.ChangingPolicy{
		FixedPolicy: livetest.FixedPolicy{Placement: routertest.Placement{Cluster: cluster}, Policy: policyWith(theEtcd())}, Next: policies,
	}
	p := servePort(t, cluster, c)
	p.policies = policies
	_, err := p.KV.SetEtcd(t.Context(), &kvpb.SetEtcdRequest{Namespace: "etcd", Create: true})
	p.must(err)
	return p
}

func servePort(t *testing.T, cluster *routertest.Cluster, c router.Config) *port {
	p := &port{Fixture: &livetest.Fixture{Cluster: cluster}, t: t, web: nettest.HTTPClient()}
	c.EtcdAddr, c.DefaultTimeout = "127.0.0.1:0", time.Minute
	p.Serve(t, c)
	waittest.Until(t, "the router is ready", func() bool { return p.Router.Ready() == nil })
	p.conn = p.dial(tlsconfig.Files{})
	p.kv = pb.NewKVClient(p.conn)
	return p
}

func (p *port) dial(files tlsconfig.Files, options ...grpc.DialOption) *grpc.ClientConn {
	creds, err := files.Client()
	p.must(err)
	if p.proxied {
		creds = asProxy{creds}
	}
	conn, err := grpc.NewClient("passthrough:///"+p.Router.EtcdAddr(), append(options, grpc.WithTransportCredentials(creds), dial.Func(nettest.Dial).Option())...)
	p.must(err)
	p.t.Cleanup(func() { conn.Close() })
	return conn
}

func (p *port) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *port) put(key, value string) error {
	_, err := p.kv.Put(p.t.Context(), &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
	return err
}

// watch opens a stream with one watch, and waits until that is created.
func (p *port) watch(conn *grpc.ClientConn, key string) pb.Watch_WatchClient {
	p.t.Helper()
	return p.watchAs(p.t.Context(), conn, key)
}

func (p *port) watchAs(ctx context.Context, conn *grpc.ClientConn, key string) pb.Watch_WatchClient {
	p.t.Helper()
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	p.must(err)
	p.must(stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}}))
	_, err = stream.Recv()
	p.must(err)
	return stream
}

func (p *port) wantStatus(err error, code codes.Code, part string) {
	p.t.Helper()
	if s := status.Convert(err); s.Code() != code || !strings.Contains(s.Message(), part) {
		p.t.Errorf("got %v, want %v with %q", err, code, part)
	}
}

func TestOnePortServesGRPCAndJSONOverTLS(t *testing.T) {
	authority := tlstest.NewAuthority(t)
	cluster := routertest.New(t, 3, 1)
	placement := livetest.FixedPolicy{Placement: routertest.Placement{Cluster: cluster}, Policy: policyWith(theEtcd())}
	p := servePort(t, cluster, router.Config{Placement: placement, TLS: authority.Node(t)})
	files := authority.Client(t, "ann")

	members, err := pb.NewClusterClient(p.dial(files)).MemberList(t.Context(), &pb.MemberListRequest{})
	p.must(err)
	url := "https://" + p.Router.EtcdAddr()
	if got := members.Members[0].ClientURLs[0]; got != url {
		t.Errorf("the member is at %s, want %s", got, url)
	}
	// Python offers no protocol, and curl offers both.
	for _, offered := range [][]string{nil, {"h2", "http/1.1"}} {
		config, err := files.ClientConfig()
		p.must(err)
		config.NextProtos, config.ServerName = offered, "127.0.0.1"
		conn, err := tls.Dial("tcp", p.Router.EtcdAddr(), config)
		p.must(err)
		_, err = io.WriteString(conn, "POST /v3/cluster/member/list HTTP/1.0\r\n\r\n")
		p.must(err)
		if page, _ := io.ReadAll(conn); !strings.Contains(string(page), url) {
			t.Errorf("with the protocols %q: %s", offered, page)
		}
		conn.Close()
	}
	if _, err := pb.NewClusterClient(p.dial(authority.Anonymous())).MemberList(t.Context(), &pb.MemberListRequest{}); err == nil {
		t.Error("a client without a certificate was served")
	}
	if code, page := p.http(http.MethodGet, "/version", ""); code != http.StatusBadRequest || !strings.Contains(page, "https") {
		t.Errorf("plain HTTP got %d %s", code, page)
	}
}

func TestANamespaceThatCannotServeGetsARemedyAndEndsItsStreams(t *testing.T) {
	for remedy, policy := range map[string]*pdpb.AccessPolicy{
		"miructl namespace create etcd --etcd": policyWith(),
		"namespace etcd is no etcd":            policyWith(&pdpb.Namespace{Name: "etcd", Id: 8}),
	} {
		p := openPort(t, router.Config{})
		stream := p.watch(p.conn, "k")
		p.policies <- policy
		_, ended := stream.Recv()
		_, page := p.http(http.MethodPost, "/v3/kv/range", `{"key":"aw=="}`)
		_, health := p.http(http.MethodGet, "/health", "")
		for _, got := range []string{status.Convert(ended).Message(), status.Convert(p.put("k", "v")).Message(), page, health} {
			if !strings.Contains(got, remedy) {
				t.Errorf("got %q, want %q", got, remedy)
			}
		}
	}
}

func TestRequestsAndConnectionsAreBounded(t *testing.T) {
	p := openPort(t, router.Config{EtcdMaxRequestBytes: 4096, EtcdMaxClients: 1})
	p.must(p.put("k", strings.Repeat("v", 4000)))
	p.wantStatus(p.put("k", strings.Repeat("v", 4096)), codes.InvalidArgument, rpctypes.ErrRequestTooLarge.Error())
	p.wantStatus(p.put("k", strings.Repeat("v", 1<<20)), codes.ResourceExhausted, "larger than max")

	_, err := pb.NewKVClient(p.dial(tlsconfig.Files{})).Range(t.Context(), &pb.RangeRequest{Key: []byte("k")})
	p.wantStatus(err, codes.Unavailable, "1 etcd connections")
	if code, page := p.http(http.MethodGet, "/version", ""); code != http.StatusServiceUnavailable {
		t.Errorf("a surplus connection got %d %s", code, page)
	}
	if got := p.Metric(t, `miruvor_router_etcd_calls_total{code="OK",method="Put"}`); got != 1 {
		t.Errorf("the metric counts %v puts", got)
	}
}

func TestUnknownAndMalformedCallsAreRefused(t *testing.T) {
	p := openPort(t, router.Config{})
	p.wantStatus(p.conn.Invoke(t.Context(), "/etcdserverpb.KV/Guess", &pb.RangeRequest{}, &pb.RangeResponse{}), codes.Unimplemented, "unknown method")
	truncated := &pb.PutRequest{}
	truncated.ProtoReflect().SetUnknown([]byte{1<<3 | 2, 5, 'k'}) // a key of five bytes
	p.wantStatus(p.conn.Invoke(t.Context(), "/etcdserverpb.KV/Put", truncated, &pb.PutResponse{}), codes.InvalidArgument, "malformed")
}

func TestADeepTxnIsRefusedBeforeItIsDecoded(t *testing.T) {
	p := openPort(t, router.Config{EtcdMaxTxnOps: 1000})
	send := func(depth int) error {
		// The encoder would recurse as deeply as the decoder, so the test writes the fields from the inside out.
		var reversed []byte
		for level := range 2 * (depth - 1) {
			number := []protowire.Number{4, 2, 4, 3}[level%4]
			field := protowire.AppendVarint(protowire.AppendTag(nil, number, protowire.BytesType), uint64(len(reversed)))
			slices.Reverse(field)
			reversed = append(reversed, field...)
		}
		slices.Reverse(reversed)
		request := &pb.TxnRequest{}
		request.ProtoReflect().SetUnknown(reversed)
		_, err := p.kv.Txn(t.Context(), request)
		return err
	}
	p.must(send(256))
	defer debug.SetMaxStack(debug.SetMaxStack(4 << 20)) // A larger stack ends the process.
	for _, depth := range []int{257, 30_000, 60_000} {
		p.wantStatus(send(depth), codes.InvalidArgument, rpctypes.ErrTooManyOps.Error())
	}
}

func TestASilentConnectionIsClosedAndAPingingOneIsKept(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		p := openPort(t, router.Config{})
		silent, err := nettest.Dial(t.Context(), p.Router.EtcdAddr())
		p.must(err)
		defer silent.Close()
		if _, err := io.ReadAll(silent); err != nil {
			t.Errorf("a silent connection ended with %v", err)
		}
		stream := p.watch(p.dial(tlsconfig.Files{}, grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: time.Second, PermitWithoutStream: true})), "k")
		time.Sleep(5 * time.Minute) // in virtual time
		p.must(p.put("k", "v"))
		if events, err := stream.Recv(); err != nil || len(events.Events) != 1 {
			t.Errorf("after five minutes of pings the watch got %v, %v", events, err)
		}
	})
}

func TestAStoppingRouterEndsStreamsAndWaitsForNone(t *testing.T) {
	p := openPort(t, router.Config{StopTimeout: time.Hour})
	health, err := healthpb.NewHealthClient(p.conn).Check(t.Context(), &healthpb.HealthCheckRequest{})
	if health.GetStatus() != healthpb.HealthCheckResponse_SERVING {
		t.Errorf("the health is %v, %v", health, err)
	}
	stream := p.watch(p.conn, "k")
	lines := p.stream("/v3/watch", `{"create_request":{"key":"aw=="}}`)
	lines()
	silent, err := nettest.Dial(context.Background(), p.Router.EtcdAddr())
	p.must(err)
	defer silent.Close()

	p.must(p.Stop())
	_, err = stream.Recv()
	p.wantStatus(err, codes.Unavailable, "etcdserver")
	if line := lines(); !strings.Contains(line, `"grpc_code":14`) {
		t.Errorf("the JSON watch ended with %s", line)
	}
}
