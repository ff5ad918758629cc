package resp_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// walks counts walks, and holds the first of them back.
type walks struct {
	*resptest.Store
	begun   atomic.Int64
	reached chan struct{}
	release chan struct{}
}

func (w *walks) ListKeys(ctx context.Context, ranges []keyspace.Range, limit int, yield func(*kvpb.Record) bool) error {
	if w.begun.Add(1) == 1 {
		close(w.reached)
		<-w.release
	}
	return w.Store.ListKeys(ctx, ranges, limit, yield)
}

// One scan runs at a time, and no count is older than its request.
func TestConcurrentKeyCountsShareAScan(t *testing.T) {
	m := &walks{Store: resptest.NewStore(), reached: make(chan struct{}), release: make(chan struct{})}
	s, addr := resptest.Serve(t, m, nil)
	first := redistest.Dial(t, addr)
	first.Send(resptest.Pipeline("dbsize"))
	<-m.reached
	var others []*redistest.Conn
	for range 20 {
		c := redistest.Dial(t, addr)
		c.Do("ping")
		c.Send(resptest.Pipeline("dbsize"))
		others = append(others, c)
	}
	waittest.Until(t, "all of them wait", func() bool { return s.Counting() == 20 })
	if got := redistest.Dial(t, addr).Do("set", "k", "v"); got != "+OK\r\n" {
		t.Fatal(got)
	}
	close(m.release)
	first.Answer()
	for _, c := range others {
		if got := c.Answer(); got != ":1\r\n" {
			t.Errorf("%q", got)
		}
	}
	if n := m.begun.Load(); n != 2 {
		t.Errorf("%d walks", n)
	}
}
