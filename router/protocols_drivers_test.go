package router_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// driver lets the tests of protocols_test.go speak a protocol.
type driver struct {
	// connect returns a client with a connection of its own. The token may be empty.
	connect func(t *testing.T, addr, token string) protocolClient
	// waitsForRate says that the router delays a call over a rate quota, because the protocol's clients would not retry it.
	waitsForRate bool
}

// protocolClient returns each refusal as an error, and "" for a missing key. In a protocol without keys, get is any call
// that needs credentials, and put is nil.
type protocolClient struct {
	get func(key string) (string, error)
	put func(key, value string) error
}

var drivers = map[*protocol.Protocol]driver{
	protocol.GRPC:     {connect: connectGRPC},
	protocol.Redis:    {connect: connectRedis},
	protocol.Sentinel: {connect: connectSentinel},
	protocol.HTTP:     {connect: connectHTTP},
	protocol.Etcd:     {connect: connectEtcd, waitsForRate: true},
}

// dialWithHeader returns a gRPC connection, and a context with the header unless the token is empty.
func dialWithHeader(t *testing.T, addr, header, scheme, token string) (*grpc.ClientConn, context.Context) {
	conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(insecure.NewCredentials()), dial.Func(nettest.Dial).Option())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if token == "" {
		return conn, t.Context()
	}
	return conn, metadata.AppendToOutgoingContext(t.Context(), header, scheme+token)
}

func connectGRPC(t *testing.T, addr, token string) protocolClient {
	conn, ctx := dialWithHeader(t, addr, "authorization", "Bearer ", token)
	kv := kvpb.NewKVClient(conn)
	return protocolClient{
		get: func(key string) (string, error) {
			got, err := kv.Get(ctx, &kvpb.GetRequest{Key: []byte(key)})
			return string(got.GetValue()), err
		},
		put: func(key, value string) error {
			_, err := kv.Put(ctx, &kvpb.PutRequest{Key: []byte(key), Value: []byte(value)})
			return err
		},
	}
}

func connectEtcd(t *testing.T, addr, token string) protocolClient {
	conn, ctx := dialWithHeader(t, addr, "token", "", token)
	return protocolClient{
		get: func(key string) (string, error) { return livetest.EtcdGet(ctx, conn, key) },
		put: func(key, value string) error { return livetest.EtcdPut(ctx, conn, key, value) },
	}
}

// dialRESP returns a function that runs a command and returns a bulk reply's text. A failed login fails every command.
func dialRESP(t *testing.T, addr, token string) (do func(args ...string) (string, error)) {
	nc, refusal := nettest.Dial(t.Context(), addr)
	if refusal != nil {
		t.Fatal(refusal)
	}
	conn := redistest.Over(t, nc)
	do = func(args ...string) (string, error) {
		if refusal != nil {
			return "", refusal
		}
		io.WriteString(nc, redistest.Encode(args...)) // a closed connection fails the read too
		reply, err := conn.Read()
		if strings.HasPrefix(reply, "-") {
			return "", errors.New(reply)
		}
		_, bulk, _ := strings.Cut(reply, "\r\n")
		return strings.TrimSuffix(bulk, "\r\n"), err
	}
	if token != "" {
		_, refusal = do("auth", token)
	}
	return do
}

func connectRedis(t *testing.T, addr, token string) protocolClient {
	do := dialRESP(t, addr, token)
	return protocolClient{
		get: func(key string) (string, error) { return do("get", key) },
		put: func(key, value string) error {
			_, err := do("set", key, value)
			return err
		},
	}
}

func connectSentinel(t *testing.T, addr, token string) protocolClient {
	do := dialRESP(t, addr, token)
	return protocolClient{get: func(string) (string, error) { return do("sentinel", "masters") }}
}

func connectHTTP(t *testing.T, addr, token string) protocolClient {
	transport := &http.Transport{DialContext: nettest.HTTPClient().Transport.(*http.Transport).DialContext}
	t.Cleanup(transport.CloseIdleConnections)
	send := func(method, key, value string) (string, error) {
		request, _ := http.NewRequestWithContext(t.Context(), method, "http://"+addr+"/v1/kv/"+url.PathEscape(key), strings.NewReader(value))
		if token != "" {
			request.Header.Set("Authorization", "Bearer "+token)
		}
		response, err := transport.RoundTrip(request)
		if err != nil {
			return "", err
		}
		defer response.Body.Close()
		switch body, err := io.ReadAll(response.Body); {
		case response.StatusCode == http.StatusNotFound:
			return "", err
		case response.StatusCode >= http.StatusMultipleChoices:
			return "", fmt.Errorf("%s: %s", response.Status, body)
		default:
			return string(body), err
		}
	}
	return protocolClient{
		get: func(key string) (string, error) { return send(http.MethodGet, key, "") },
		put: func(key, value string) error {
			_, err := send(http.MethodPut, key, value)
			return err
		},
	}
}
