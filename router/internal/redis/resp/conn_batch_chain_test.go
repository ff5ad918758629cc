package resp_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

func sending(pipeline string) *scripted {
	return &scripted{says: strings.NewReader(pipeline), closed: make(chan struct{})}
}

// serveToEnd serves one connection under virtual time, and checks that it leaves no memory charged.
func serveToEnd(t *testing.T, config resp.Config, c net.Conn, closed <-chan struct{}) {
	s := newDelayedServer(t, func(c *resp.Config) { *c = config })
	l := once{make(chan net.Conn, 1)}
	l.conns <- c
	close(l.conns)
	if err := s.Serve(t.Context(), l); err != nil {
		t.Fatal(err)
	}
	<-closed
	if s.Charged() != 0 {
		t.Errorf("%d bytes remain charged", s.Charged())
	}
}

func TestAChainKeepsToAQuotaOfStorage(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const valueBytes, fitting, sent = 100, 40, 400
		store, g := resptest.NewStore(), guard.Open()
		store.Do(&kvpb.Request{Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{Key: []byte("first")}}})
		go g.CountData(t.Context(), guard.Sources{Scan: func(ctx context.Context, _ guard.Span, _ bool, visit func([]byte, uint64) bool) error {
			return store.Scan(ctx, &kvpb.ScanRequest{}, func(r *kvpb.Record) bool { return visit(r.Key, valueBytes) })
		}}, slog.New(slog.DiscardHandler))
		resptest.Limit(t, g, &pdpb.Quota{StorageBytes: fitting * valueBytes})
		var pipeline strings.Builder
		for i := range sent {
			pipeline.WriteString(resptest.Pipeline("eval return(1) 1 {a}", fmt.Sprintf("set {a}%d %0*d", i, valueBytes, i)))
		}
		c := sending(pipeline.String())
		serveToEnd(t, resp.Config{Store: store, Guard: g}, c, c.closed)
		stored := -1
		store.Scan(t.Context(), &kvpb.ScanRequest{}, func(*kvpb.Record) bool { stored++; return true })
		accepted, refused := strings.Count(c.heard.String(), "+OK"), strings.Count(c.heard.String(), "-OOM")
		if stored != accepted || accepted+refused != sent || stored < fitting/2 || stored > 2*fitting {
			t.Errorf("%d values are stored, %d were accepted and %d refused", stored, accepted, refused)
		}
	})
}

// A chain commits an APPEND as a put, whose event would be "set".
func TestWithKeyspaceEventsAnEditStaysOutOfAChain(t *testing.T) {
	for _, classes := range []string{"", "KEA"} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			const sent = 10
			var appends atomic.Int64
			store := resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
				if r.GetAppend() != nil {
					appends.Add(1)
				}
				return nil
			})
			c := sending(strings.Repeat(resptest.Pipeline(evalIncr+"{a}n", "append {a}s x"), sent))
			serveToEnd(t, resp.Config{Store: store, KeyspaceEvents: classes}, c, c.closed)
			if all := appends.Load() == sent; all != (classes != "") || !strings.HasSuffix(c.heard.String(), ":10\r\n:10\r\n") {
				t.Errorf("with the events %q the store saw %d appends, and the client %q", classes, appends.Load(), c.heard.String())
			}
		})
	}
}

// disconnected is a client that has sent its commands and left.
type disconnected struct{ *scripted }

func (disconnected) Write([]byte) (int, error) { return 0, net.ErrClosed }

// Scripts without keys run one at a time, so they wait in the connection and not in a queue of the runner.
func TestAPipelineOfSlowScriptsEndsWhenItsClientHasGone(t *testing.T) {
	const sent = 10
	for delay, want := range map[time.Duration]int64{time.Millisecond: sent, 2 * time.Second: 1} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			var commits atomic.Int64
			store := resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
				if writesKey(r, "k") {
					commits.Add(1)
					time.Sleep(delay) // on the fake clock
				}
				return nil
			})
			c := sending(strings.Repeat(resptest.Pipeline("eval redis.call('incr','k') 0"), sent))
			serveToEnd(t, resp.Config{Store: store}, disconnected{c}, c.closed)
			if commits.Load() != want {
				t.Errorf("%d scripts of %v each have run, want %d", commits.Load(), delay, want)
			}
		})
	}
}

// A client that has turned replies off has no reason to stay, and Redis runs all that it has sent.
func TestWithoutRepliesThePipelineOfAClientThatHasGoneRunsToItsEnd(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const sent = 10
		var commits atomic.Int64
		store := resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
			if writesKey(r, "k") {
				commits.Add(1)
				time.Sleep(2 * time.Second) // on the fake clock
			}
			return nil
		})
		c := sending(resptest.Pipeline("client reply off") + strings.Repeat(resptest.Pipeline("eval redis.call('incr','k') 0"), sent))
		serveToEnd(t, resp.Config{Store: store}, disconnected{c}, c.closed)
		if commits.Load() != sent {
			t.Errorf("%d of %d scripts have run", commits.Load(), sent)
		}
	})
}
