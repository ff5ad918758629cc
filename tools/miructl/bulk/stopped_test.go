package bulk_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

// distant answers some time after a write took effect, as a real cluster does.
type distant struct {
	*cluster
	delay time.Duration
}

func (d distant) Put(ctx context.Context, key, value []byte, _ ...client.WriteOption) (client.Write, error) {
	w, err := d.cluster.Put(ctx, key, value)
	select {
	case <-time.After(d.delay):
		return w, err
	case <-ctx.Done():
		return client.Write{}, unknown
	}
}

func TestALoadThatEndsEarlyCountsExactlyAndCanBeResumed(t *testing.T) {
	refused := &client.Error{Kind: kvpb.Kind_KIND_REFUSED, Reason: kvpb.Reason_REASON_TOO_LARGE}
	file := records(3_000, 3_000)
	for name, c := range map[string]struct {
		once, later     *client.Error // answers to call 1,000 and to those after it
		signal, unknown bool
		delay           time.Duration
	}{
		"bad line":                {},
		"refused record":          {once: refused},
		"signal":                  {signal: true},
		"signal, slow cluster":    {signal: true, delay: 5 * time.Second, unknown: true},
		"lost cluster":            {later: unknown, unknown: true},
		"unknown, then a refusal": {once: unknown, later: refused, unknown: true},
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				to := &cluster{fails: func(call int) *client.Error {
					switch {
					case call < 1_000:
						return nil
					case call > 1_000:
						return c.later
					case c.signal:
						cancel()
					}
					return c.once
				}}
				var p bulk.Progress
				err := bulk.Load(ctx, distant{to, c.delay + time.Millisecond}, reader(file+"no tab\n"), bulk.Options{Inflight: 16}, &p)
				var stopped *bulk.Stopped
				if !errors.As(err, &stopped) || (stopped.Unknown > 0) != c.unknown {
					t.Fatalf("%#v", err)
				}
				if uncounted := len(to.data) - int(p.Records.Load()); uncounted < 0 || uncounted > stopped.Unknown {
					t.Errorf("%d keys exist, %d were counted, %d unknown", len(to.data), p.Records.Load(), stopped.Unknown)
				}
				if (stopped.Line == 3_001) != (name == "bad line") || (!c.signal && !strings.HasPrefix(err.Error(), fmt.Sprint("line ", stopped.Line))) {
					t.Errorf("stopped at line %d: %v", stopped.Line, err)
				}
				to.fails = nil
				rest := kvtext.NewReader(strings.NewReader(file), kvtext.Options{FromLine: stopped.Line})
				if err := bulk.Load(t.Context(), to, rest, bulk.Options{}, &p); err != nil || len(to.data) != 3_000 {
					t.Errorf("resumed from line %d: %d keys, %v", stopped.Line, len(to.data), err)
				}
			})
		})
	}
}
