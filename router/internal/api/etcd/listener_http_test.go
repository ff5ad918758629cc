package etcd_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
)

// forEachPath runs a test in virtual time, with each way in which the port serves gRPC and JSON.
func forEachPath(t *testing.T, test func(t *testing.T, choose func(*port) *port)) {
	for name, choose := range map[string]func(*port) *port{"direct": func(p *port) *port { return p }, "proxy": (*port).throughProxy} {
		t.Run(name, func(t *testing.T) { waittest.InVirtualTime(t, func(t *testing.T) { test(t, choose) }) })
	}
}

// throughProxy makes the port's clients send gRPC as a proxy does, and JSON over HTTP/2.
func (p *port) throughProxy() *port {
	transport := &http.Transport{
		Protocols: new(http.Protocols), HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10},
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return nettest.Dial(ctx, addr) },
	}
	transport.Protocols.SetUnencryptedHTTP2(true)
	p.t.Cleanup(transport.CloseIdleConnections)
	p.proxied, p.web = true, &http.Client{Transport: transport}
	p.conn = p.dial(tlsconfig.Files{})
	p.kv = pb.NewKVClient(p.conn)
	return p
}

// asProxy begins each connection with the SETTINGS of a proxy.
type asProxy struct {
	credentials.TransportCredentials
}

func (a asProxy) ClientHandshake(ctx context.Context, server string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, auth, err := a.TransportCredentials.ClientHandshake(ctx, server, raw)
	return proxyConn{conn}, auth, err
}

type proxyConn struct{ net.Conn }

func (c proxyConn) Write(data []byte) (int, error) {
	n, err := c.Conn.Write(data)
	if err == nil && string(data) == http2.ClientPreface {
		err = http2.NewFramer(c.Conn, nil).WriteSettings(http2.Setting{ID: http2.SettingEnablePush})
	}
	return n, err
}

func TestALibraryGetsGRPCsOwnServerHoweverLongItIsIdle(t *testing.T) {
	forEachPath(t, func(t *testing.T, choose func(*port) *port) {
		p := choose(openPort(t, router.Config{}))
		p.conn.Connect()
		time.Sleep(100 * time.Second) // in virtual time
		if open := p.Metric(t, "miruvor_router_etcd_connections"); open != 1 {
			t.Errorf("%v connections are open", open)
		}
		var header metadata.MD
		_, err := p.kv.Put(t.Context(), &pb.PutRequest{Key: []byte("k")}, grpc.Header(&header))
		p.must(err)
		// Only net/http announces its trailers.
		if relayed := len(header["trailer"]) > 0; relayed != p.proxied {
			t.Errorf("the response has the header %v", header)
		}
	})
}

func TestIdleWatchesOutlastAllTimeouts(t *testing.T) {
	forEachPath(t, func(t *testing.T, choose func(*port) *port) {
		p := choose(openPort(t, router.Config{}))
		stream, lines := p.watch(p.conn, "k"), p.stream("/v3/watch", `{"create_request":{"key":"aw=="}}`)
		lines()
		time.Sleep(5 * time.Minute) // in virtual time
		p.must(p.put("k", "v"))
		if events, err := stream.Recv(); len(events.GetEvents()) != 1 {
			t.Errorf("gRPC's watch gets %v, %v", events, err)
		}
		if line := lines(); !strings.Contains(line, `"events"`) {
			t.Errorf("the JSON watch gets %q", line)
		}
	})
}

func TestAStalledClientOfAProxyLosesOnlyItsOwnCall(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		p := openPort(t, router.Config{MaxHeldBytes: 16 << 20}).throughProxy()
		p.fill("abcdefghij")
		shared := p.dialNarrow()
		neighbour := p.watch(shared, "k")
		stalled, err := shared.NewStream(t.Context(), &grpc.StreamDesc{}, "/etcdserverpb.KV/Range")
		p.must(err)
		p.must(stalled.SendMsg(&pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("z")}))
		time.Sleep(10 * time.Second) // in virtual time
		p.wantStatus(stalled.RecvMsg(&pb.RangeResponse{}), codes.Internal, "RST_STREAM")
		if held := p.Metric(t, unsentBytes); held != 0 {
			t.Errorf("%v bytes are still held", held)
		}
		p.must(p.put("k", "v"))
		_, err = neighbour.Recv()
		p.must(err)
	})
}

func TestTheRequestsOfOneConnectionAreBounded(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		p := openTenants(t).throughProxy()
		p.http(http.MethodGet, "/version", "")
		// Each of these logins waits for its body.
		ctx, leave := context.WithCancel(t.Context())
		var logins sync.WaitGroup
		codesOfRefusals := make(chan int, 250)
		for range cap(codesOfRefusals) {
			body, sender := io.Pipe()
			context.AfterFunc(ctx, func() { sender.Close() })
			r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+p.Router.EtcdAddr()+"/v3/auth/authenticate", body)
			p.must(err)
			logins.Go(func() {
				if response, err := p.web.Do(r); err == nil {
					codesOfRefusals <- response.StatusCode
					response.Body.Close()
				}
			})
		}
		if code := <-codesOfRefusals; code != http.StatusServiceUnavailable {
			t.Errorf("the first answer is %d", code)
		}
		_, err := p.login("shop", "shop")
		p.wantStatus(err, codes.Unavailable, "too many gRPC calls")
		leave()
		logins.Wait()
		waittest.UntilNil(t, "the memory is released", func() error { _, err := p.login("shop", "shop"); return err })
		p.wantEtcd(p.with(p.ticket("wiki")), 9)
	})
}

func TestAStoppingRouterFinishesTheCallsOfAProxy(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		p := openPort(t, router.Config{StopTimeout: time.Hour}).throughProxy()
		p.fill("a")
		conn := p.dialNarrow()
		watch := p.watch(conn, "k")
		running, err := conn.NewStream(t.Context(), &grpc.StreamDesc{}, "/etcdserverpb.KV/Range")
		p.must(err)
		p.must(running.SendMsg(&pb.RangeRequest{Key: []byte("a")}))
		_, err = running.Header()
		p.must(err)
		stopped := make(chan error, 1)
		go func() { stopped <- p.Stop() }()
		_, err = watch.Recv()
		p.wantStatus(err, codes.Unavailable, "etcdserver")
		time.Sleep(time.Minute) // in virtual time
		p.must(running.RecvMsg(&pb.RangeResponse{}))
		p.must(<-stopped)
	})
}

func TestAClientCanAskWhetherItMustLogIn(t *testing.T) {
	s := openTenants(t)
	if status, err := pb.NewAuthClient(s.conn).AuthStatus(t.Context(), &pb.AuthStatusRequest{}); !status.GetEnabled() || status.Header.ClusterId != 0 {
		t.Errorf("gRPC gets %v, %v", status, err)
	}
	if _, page := s.http(http.MethodPost, "/v3/auth/status", "{}"); !strings.Contains(page, `"enabled":true`) {
		t.Errorf("JSON gets %s", page)
	}
}

func TestBasicCredentialsNeverLeadATenantToTheDefaultEtcd(t *testing.T) {
	s := openTenants(t)
	basic := func(user, secret string) context.Context {
		return metadata.AppendToOutgoingContext(t.Context(), "authorization", access.Credentials{User: user, Secret: secret}.Header())
	}
	s.wantEtcd(basic("shop", "shop"), 8)
	s.wantError(rpctypes.ErrGRPCInvalidAuthToken)(s.etcdOf(basic("proxy", "secret")))

	s.edit(func(p *pdpb.AccessPolicy) { p.Enabled = false })
	s.wantEtcd(basic("proxy", "secret"), 7)
	s.wantEtcd(basic("shop", "shop"), 8)
	s.wantError(rpctypes.ErrGRPCInvalidAuthToken)(s.etcdOf(basic("shop", "wrong")))
}

func TestAGuestThatTakesNoResponseLosesItsCall(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		p := openTenants(t)
		conn, err := nettest.Dial(t.Context(), p.Router.EtcdAddr())
		p.must(err)
		defer conn.Close()
		p.must(conn.SetDeadline(time.Now().Add(5 * time.Minute)))
		var headers bytes.Buffer
		encoder, frames := hpack.NewEncoder(&headers), http2.NewFramer(conn, conn)
		for field := range strings.FieldsSeq(":method=POST :scheme=http :authority=localhost :path=/etcdserverpb.Auth/AuthStatus content-type=application/grpc") {
			name, value, _ := strings.Cut(field, "=")
			p.must(encoder.WriteField(hpack.HeaderField{Name: name, Value: value}))
		}
		_, err = io.WriteString(conn, http2.ClientPreface)
		p.must(errors.Join(err,
			frames.WriteSettings(http2.Setting{ID: http2.SettingEnablePush}, http2.Setting{ID: http2.SettingInitialWindowSize}),
			frames.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: headers.Bytes(), EndHeaders: true}),
			frames.WriteData(1, true, make([]byte, 5)))) // an empty request
		for {
			frame, err := frames.ReadFrame()
			p.must(err)
			switch frame := frame.(type) {
			case *http2.PingFrame:
				p.must(frames.WritePing(true, frame.Data))
			case *http2.RSTStreamFrame:
				return
			}
		}
	})
}
