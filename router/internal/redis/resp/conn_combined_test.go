package resp_test

import (
	"crypto/tls"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// overdraw sends a write whose reply exceeds the budget by 16 MiB, and fits no socket.
func overdraw(t *testing.T, allowedBytes int64) (greedy, other *redistest.Conn) {
	_, addr := resptest.Serve(t, generous{resptest.NewStore(), make([]byte, 32<<20)}, func(c *resp.Config) {
		c.MaxHeldBytes, c.Combined = 16<<20, &resp.Combined{MaxOverdraftBytes: allowedBytes}
		c.WriteTimeout = time.Hour
	})
	greedy, other = redistest.Dial(t, addr), redistest.Dial(t, addr)
	greedy.Do("ping")
	greedy.Send(redistest.Encode("getdel", "a"))
	return greedy, other
}

func TestBesideAStoreAnOverdraftRefusesWritesThatReturnValues(t *testing.T) {
	greedy, other := overdraw(t, 24<<20)
	waittest.Until(t, "the reply is held", func() bool { return strings.Contains(other.Do("info", "memory"), "\nheld_bytes:33554432") })
	if got := other.Do("getdel", "b"); !strings.HasPrefix(got, "-TRYAGAIN") {
		t.Errorf("a further write gets %.40q", got)
	}
	if got := greedy.Answer(); !strings.HasPrefix(got, "$33554432\r\n") {
		t.Errorf("the first write gets %.40q", got)
	}
}

func TestBesideAStoreTooLargeAnOverdraftDisconnectsTheSlowClient(t *testing.T) {
	_, other := overdraw(t, 8<<20)
	waittest.Until(t, "one client is left", func() bool { return strings.Contains(other.Do("info", "clients"), "connected_clients:1\r") })
}

// Under virtual time, a client that reads is never late.
func TestBesideAStoreAnOverdraftSparesATLSClientThatReads(t *testing.T) {
	for pause, spared := range map[time.Duration]bool{time.Millisecond: true, time.Second: false} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			const valueBytes = 18 << 20
			encryption := tlstest.Certificate(t)
			encryption.ServerName, encryption.SessionTicketsDisabled = "127.0.0.1", true
			near, far := net.Pipe()
			closed := make(chan struct{})
			go func() {
				defer close(closed)
				c := tls.Client(far, encryption)
				io.WriteString(c, redistest.Encode("getdel", "a"))
				time.Sleep(pause) // on the fake clock
				if n, err := io.CopyN(io.Discard, c, valueBytes); (err == nil) != spared {
					t.Errorf("after a pause of %v the client read %d bytes: %v", pause, n, err)
				}
				far.Close()
				synctest.Wait()
			}()
			serveToEnd(t, resp.Config{
				Store: generous{resptest.NewStore(), make([]byte, valueBytes)}, WriteTimeout: time.Hour,
				MaxHeldBytes: 16 << 20, Combined: &resp.Combined{MaxOverdraftBytes: 1 << 20},
			}, tls.Server(near, encryption), closed)
		})
	}
}
