package resp_test

import (
	"context"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// endless never comes to the end of a scan, unless it is released.
type endless struct {
	*resptest.Store
	under   atomic.Int64
	release chan struct{}
}

func (e *endless) Scan(ctx context.Context, r *kvpb.ScanRequest, yield func(*kvpb.Record) bool) error {
	e.under.Add(1)
	defer e.under.Add(-1)
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-e.release:
		return e.Store.Scan(ctx, r, yield)
	}
}

func (e *endless) ListKeys(ctx context.Context, _ []keyspace.Range, _ int, yield func(*kvpb.Record) bool) error {
	return e.Scan(ctx, &kvpb.ScanRequest{KeysOnly: true}, yield)
}

// A client that times out and reconnects must not leak one of the router's few scan slots.
func TestAScanEndsWhenItsClientDisconnects(t *testing.T) {
	slowtest.Skip(t)
	m := &endless{Store: resptest.NewStore(), release: make(chan struct{})}
	s, addr := resptest.Serve(t, m, nil)
	for _, command := range []string{"keys *", "scan 0", "dbsize", "randomkey"} {
		for how, linger := range map[string]int{"closes": -1, "breaks off": 0} {
			nc, err := net.Dial("tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			_ = nc.(*net.TCPConn).SetLinger(linger)
			// What it sent behind is not begun either.
			_, _ = io.WriteString(nc, resptest.Pipeline(command, command, command))
			waittest.Until(t, command+" is in flight", func() bool { return m.under.Load() == 1 })
			nc.Close()
			waittest.Until(t, command+" has ended when its client "+how, func() bool { return m.under.Load() == 0 && s.Clients() == 0 })
		}
	}
}

func TestLargeReadsEndWhenTheirClientDisconnects(t *testing.T) {
	const reads = 50
	for order, configure := range map[string]func(*resp.Config){"unordered": nil, "ordered": resptest.InShop} {
		var alone atomic.Int64
		left := make(chan struct{})
		s, addr := resptest.Serve(t, resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
			if len(resptest.KeysOfRequest(r)) > 1 {
				return resptest.Refuse(kvpb.Reason_REASON_TOO_LARGE, "")
			}
			alone.Add(1)
			<-left
			return nil
		}), configure)
		nc, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(nc, strings.Repeat(resptest.Pipeline("hgetall large"), reads))
		waittest.Until(t, "the first read runs alone", func() bool { return alone.Load() == 1 })
		_ = nc.(*net.TCPConn).SetLinger(0)
		nc.Close()
		close(left)
		waittest.Until(t, "the connection has ended", func() bool { return s.Clients() == 0 })
		if alone.Load() >= reads {
			t.Errorf("all reads of an %s pipeline ran, although its client left during the first", order)
		}
	}
}

// Some clients close their sending side after the last command, as "printf ... | nc -N" does.
func TestAHalfClosedConnectionGetsItsReplies(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		m := &endless{Store: resptest.NewStore(), release: make(chan struct{})}
		time.AfterFunc(900*time.Millisecond, func() { close(m.release) })
		if got := play(t, m, strings.NewReader(resptest.Pipeline("keys *"))).heard.String(); got != "*0\r\n" {
			t.Errorf("%q", got)
		}
	})
}

func TestAHalfClosedConnectionLearnsWhyItsScanHasEnded(t *testing.T) {
	_, addr := resptest.Serve(t, &endless{Store: resptest.NewStore()}, nil)
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	_, _ = io.WriteString(nc, resptest.Pipeline("keys *"))
	_ = nc.(*net.TCPConn).CloseWrite()
	const want = "-ERR the client ended its side of the connection, and the answer did not come within 1s: keep it open\r\n"
	if got, _ := io.ReadAll(nc); string(got) != want {
		t.Errorf("%q, want %q", got, want)
	}
}

// Concurrent key counts share one scan.
func TestAKeyCountContinuesWhileAnyClientWaits(t *testing.T) {
	m := &endless{Store: resptest.NewStore(), release: make(chan struct{})}
	s, addr := resptest.Serve(t, m, nil)
	var all []*redistest.Conn
	for i := range 4 { // the first walks, the second leads those who wait
		c := redistest.Dial(t, addr)
		c.Send(resptest.Pipeline("dbsize"))
		waittest.Until(t, "it walks or waits", func() bool { return m.under.Load() == 1 && s.Counting() == i })
		all = append(all, c)
	}
	all[1].Close()
	all[2].Close()
	waittest.Until(t, "one is left who waits", func() bool { return s.Counting() == 1 })
	all[0].Close()
	waittest.Until(t, "the next walk has begun", func() bool { return m.under.Load() == 1 && s.Counting() == 0 })
	close(m.release)
	if got := all[3].Answer(); got != ":0\r\n" {
		t.Error(got)
	}
}
