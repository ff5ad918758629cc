package etcdcompare

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/server/v3/embed"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	miruvor "github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// portClient is a way to use one connection. Each of its calls returns an answer as text.
type portClient struct {
	name  string
	http2 bool
	calls []func(*portConn) string
}

var portClients = []portClient{
	{"JSON over HTTP/1.1", false, []func(*portConn) string{(*portConn).options, (*portConn).json}},
	{"JSON over HTTP/2", true, []func(*portConn) string{(*portConn).options, (*portConn).json}},
	{"gRPC's library", true, []func(*portConn) string{(*portConn).library}},
	{"a proxy with JSON first", true, []func(*portConn) string{(*portConn).json, (*portConn).proxied, (*portConn).json}},
	{"a proxy with gRPC first", true, []func(*portConn) string{(*portConn).proxied, (*portConn).json, (*portConn).proxied}},
}

// etcd serves only the version of HTTP that the handshake has chosen, and without TLS no JSON over HTTP/2. So the answers
// of each client are recorded with the offer that suits it, and Miruvor must give them with every offer.
func TestThePortAnswersEachClientAsEtcdDoes(t *testing.T) {
	authority := tlstest.NewAuthority(t)
	node := authority.Node(t)
	etcd := embedEtcd(t, func(config *embed.Config) {
		config.ListenClientUrls[0].Scheme = "https"
		config.ClientTLSInfo = transport.TLSInfo{CertFile: node.Cert, KeyFile: node.Key, TrustedCAFile: node.CA, ClientCertAuth: true}
	})
	defer etcd.Close()
	etcdAddr, secured, plain := etcd.Clients[0].Addr().String(), startRouter(t, node), startRouter(t, tlsconfig.Files{})
	offering := func(protocols ...string) *tls.Config {
		config := must[*tls.Config](t)(authority.Client(t, "ann").ClientConfig())
		config.NextProtos, config.ServerName = protocols, "127.0.0.1"
		return config
	}
	offers := map[string]*tls.Config{
		"nothing": offering(), "h2": offering("h2"), "http/1.1": offering("http/1.1"),
		"h2 first": offering("h2", "http/1.1"), "h2 last": offering("http/1.1", "h2"),
	}
	for _, addr := range []string{etcdAddr, secured, plain} {
		config := map[bool]*tls.Config{true: offers["h2"]}[addr != plain]
		must[*pb.PutResponse](t)(connect(t, addr, config, true).kv().Put(t.Context(), &pb.PutRequest{Key: []byte("k"), Value: []byte("v")}))
	}
	for _, client := range portClients {
		want := client.converse(t, etcdAddr, map[bool]*tls.Config{true: offers["h2"], false: offers["nothing"]}[client.http2])
		if !strings.Contains(want, "k=v") {
			t.Fatalf("%s gets %s from etcd", client.name, want)
		}
		check := func(server, offer, got string) {
			if got != want {
				t.Errorf("%s, offering %s, gets from %s:\n%s\nwant:\n%s", client.name, offer, server, got, want)
			}
		}
		check("Miruvor", "no TLS", client.converse(t, plain, nil))
		for name, offer := range offers {
			check("Miruvor", name, client.converse(t, secured, offer))
			if slices.Contains(offer.NextProtos, "h2") == client.http2 {
				check("etcd", name, client.converse(t, etcdAddr, offer))
			}
		}
	}
	for name, offer := range offers {
		if got, want := connect(t, secured, offer, false).agreedOnHTTP2, connect(t, etcdAddr, offer, false).agreedOnHTTP2; got != want {
			t.Errorf("at the offer of %s, the choice of HTTP/2 is %v, and etcd's is %v", name, got, want)
		}
	}
}

func startRouter(t *testing.T, files tlsconfig.Files) (addr string) {
	f := &livetest.Fixture{Cluster: routertest.NewWithTLS(t, 1, 1, files)}
	policy := &pdpb.AccessPolicy{Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED, Namespaces: []*pdpb.Namespace{{Name: "etcd", Id: 7, Etcd: true}}}
	f.Serve(t, miruvor.Config{
		Placement: livetest.FixedPolicy{Placement: routertest.Placement{Cluster: f.Cluster}, Policy: policy},
		EtcdAddr:  "127.0.0.1:0", TLS: files, DefaultTimeout: time.Minute,
	})
	waittest.Until(t, "the router is ready", func() bool { return f.Router.Ready() == nil })
	creds := must[credentials.TransportCredentials](t)(files.Client())
	conn := must[*grpc.ClientConn](t)(dial.GRPC(f.Router.Addr(), grpc.WithTransportCredentials(creds)))
	defer conn.Close()
	_, err := kvpb.NewKVClient(conn).SetEtcd(t.Context(), &kvpb.SetEtcdRequest{Namespace: "etcd", Create: true})
	return must[string](t)(f.Router.EtcdAddr(), err)
}

func (c portClient) converse(t *testing.T, addr string, config *tls.Config) string {
	conn := connect(t, addr, config, c.http2)
	defer conn.Close()
	var answers []string
	for _, call := range c.calls {
		answers = append(answers, call(conn))
	}
	return strings.Join(answers, "\n")
}

// portConn hides its TLS from the clients, so they change nothing in the offer, and ignore the server's choice.
type portConn struct {
	net.Conn

	t             *testing.T
	agreedOnHTTP2 bool
	web           *http.Transport
}

func connect(t *testing.T, addr string, config *tls.Config, http2 bool) *portConn {
	c := &portConn{Conn: must[net.Conn](t)(net.Dial("tcp", addr)), t: t}
	t.Cleanup(func() { c.Close() })
	if config != nil {
		secured := tls.Client(c.Conn, config)
		c.Conn = must[net.Conn](t)(secured, secured.Handshake())
		c.agreedOnHTTP2 = secured.ConnectionState().NegotiatedProtocol == "h2"
	}
	c.web = &http.Transport{Protocols: new(http.Protocols), DialContext: func(context.Context, string, string) (net.Conn, error) { return c, nil }}
	c.web.Protocols.SetHTTP1(!http2)
	c.web.Protocols.SetUnencryptedHTTP2(http2)
	return c
}

func (c *portConn) kv() pb.KVClient {
	over := dial.Func(func(context.Context, string) (net.Conn, error) { return c, nil })
	conn := must[*grpc.ClientConn](c.t)(dial.GRPC("passthrough:///localhost", grpc.WithTransportCredentials(insecure.NewCredentials()), over.Option()))
	c.t.Cleanup(func() { conn.Close() })
	return pb.NewKVClient(conn)
}

func (c *portConn) library() string {
	return describeRange(c.kv().Range(c.t.Context(), &pb.RangeRequest{Key: []byte("k")}))
}

// proxied passes on the request of a library.
func (c *portConn) proxied() string {
	const prefixBytes = 5
	message := must[[]byte](c.t)(proto.Marshal(&pb.RangeRequest{Key: []byte("k")}))
	framed := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)
	status, body := c.send(http.MethodPost, "/etcdserverpb.KV/Range", "application/grpc", framed)
	response := &pb.RangeResponse{}
	err := proto.Unmarshal(body[min(prefixBytes, len(body)):], response)
	return status + describeRange(response, err)
}

func (c *portConn) json() string {
	status, body := c.send(http.MethodPost, "/v3/kv/range", "application/json", []byte(`{"key":"aw=="}`))
	response := &pb.RangeResponse{}
	err := protojson.Unmarshal(body, response)
	return status + describeRange(response, err)
}

func (c *portConn) options() string {
	status, body := c.send(http.MethodOptions, "/", "text/plain", nil)
	return status + string(body)
}

// send has the credentials with which the proxy itself was called.
func (c *portConn) send(method, path, contentType string, body []byte) (status string, _ []byte) {
	r := must[*http.Request](c.t)(http.NewRequestWithContext(c.t.Context(), method, "http://localhost"+path, bytes.NewReader(body)))
	r.Header = http.Header{"Content-Type": {contentType}, "User-Agent": {"grpc-go/" + grpc.Version}}
	r.SetBasicAuth("proxy", "secret")
	response, err := c.web.RoundTrip(r)
	if err != nil {
		return err.Error(), nil
	}
	defer response.Body.Close()
	body, err = io.ReadAll(response.Body)
	return fmt.Sprintf("%s %d, trailer %q, %v: ", response.Proto, response.StatusCode, response.Trailer.Get("Grpc-Status"), err), body
}

func describeRange(r *pb.RangeResponse, err error) string {
	if err != nil || len(r.Kvs) != 1 {
		return fmt.Sprint(r, err)
	}
	return fmt.Sprintf("%s=%s at %d", r.Kvs[0].Key, r.Kvs[0].Value, r.Header.Revision)
}

func must[T any](t *testing.T) func(T, error) T {
	return func(value T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}
