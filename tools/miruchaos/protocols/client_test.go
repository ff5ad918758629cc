package protocols

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/tools/internal/history"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A failure to connect is a refusal, a connection lost during a call is an unknown outcome,
// and an error reply states its own kind.
func TestFailuresAreClassified(t *testing.T) {
	silent := startServer(t, func(c net.Conn) { _, _ = c.Read(make([]byte, 1)) }) // takes a byte and hangs up
	closedPort := startServer(t, nil)
	redisSays := func(text string) string {
		return startServer(t, func(c net.Conn) {
			answers := []string{"-ERR unknown command 'HELLO'\r\n", "-" + text + "\r\n"}
			for _, answer := range answers {
				_, _ = c.Read(make([]byte, 4096))
				_, _ = c.Write([]byte(answer))
			}
		})
	}
	httpSays := func(status int, body string) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = w.Write([]byte(body))
		}))
		t.Cleanup(s.Close)
		return strings.TrimPrefix(s.URL, "http://")
	}
	for _, test := range []struct {
		name     string
		protocol Client
		refused  bool
	}{
		{"redis, no server", openRedis(closedPort), true},
		{"http, no server", openHTTP(closedPort), true},
		{"redis, hung up", openRedis(silent), false},
		{"http, hung up", openHTTP(silent), false},
		{"redis, unknown", openRedis(redisSays("UNKNOWN who knows")), false},
		{"redis, fault", openRedis(redisSays("ERR the store is damaged")), false},
		{"redis, refused", openRedis(redisSays("CLUSTERDOWN no quorum")), true},
		{"http, unknown", openHTTP(httpSays(504, `{"error":{"kind":"unknown","reason":"DEADLINE_PASSED"}}`)), false},
		{"http, refused", openHTTP(httpSays(503, `{"error":{"kind":"refused","reason":"NO_QUORUM"}}`)), true},
		{"http, refused in a batch", openHTTP(httpSays(200, `{"applied":true,"answers":[{"error":{"kind":"refused","reason":"NO_QUORUM"}}]}`)), true},
		{"http, no answer of ours", openHTTP(httpSays(502, `bad gateway`)), false},
	} {
		_, err := test.protocol.Ask(t.Context(), history.Input{Call: history.Put, Key: "k", Value: 1})
		if err == nil || errors.Is(err, history.ErrRefused) != test.refused {
			t.Errorf("%s: %v", test.name, err)
		}
		_ = test.protocol.Close()
	}
}

// startServer serves each connection by serve, or is gone if that is nil.
func startServer(t *testing.T, serve func(net.Conn)) (addr string) {
	t.Helper()
	if serve == nil {
		ports, err := listen.FreePorts(1)
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint("127.0.0.1:", ports[0])
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr = l.Addr().String()
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			serve(c)
			_ = c.Close()
		}
	}()
	t.Cleanup(func() {
		_ = l.Close()
		<-done
	})
	return addr
}
