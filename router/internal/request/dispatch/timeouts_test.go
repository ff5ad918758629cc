package dispatch

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routing/retry"
	"github.com/miruvor/miruvor/router/routing/routes"
)

// troubledStores refuses every call. Without a refusal it answers none.
type troubledStores struct {
	refusal func() *kvpb.ErrorDetail
}

func (s troubledStores) Send(_ ident.StoreID, _ string, c *callstream.Call) error {
	c.SentAt = time.Now()
	wait := time.Millisecond
	if s.refusal == nil {
		c.Fate, c.Cause, wait = callstream.Lost, callstream.ErrDeadline, time.Until(c.Deadline)
	} else {
		c.Fate, c.Response, c.AnsweredAt = callstream.Answered, kvpb.ErrorResponse(s.refusal()), c.SentAt.Add(wait)
	}
	time.AfterFunc(wait, func() { c.Owner.Settled(c) })
	return nil
}

func (troubledStores) Flush()                  {}
func (troubledStores) Err(ident.StoreID) error { return nil }

func dispatcherOf(t *testing.T, stores Stores) *Dispatcher {
	log, cache := slog.New(slog.DiscardHandler), &routes.Cache{}
	go cache.Watch(t.Context(), routertest.Placement{Cluster: routertest.NewOffline(3, 1)}, func(*routes.Table) {}, log)
	synctest.Wait()
	return New(Config{
		Routes: cache, Stores: stores, MaxInflight: 16, MaxInflightBytes: 1 << 20, UnreadResponses: &budget.Budget{Max: 1 << 20},
		QueueOf: func(context.Context) *budget.Budget { return nil }, Log: log, Metrics: prometheus.NewRegistry(),
	})
}

func TestOnlyTimeoutsThatTheClusterCausesAreReported(t *testing.T) {
	refusing := func(reason kvpb.Reason) troubledStores {
		return troubledStores{func() *kvpb.ErrorDetail { return kvpb.Detail(reason, "not now") }}
	}
	locked := troubledStores{func() *kvpb.ErrorDetail {
		d := kvpb.Detail(kvpb.Reason_REASON_BUSY, "locked")
		d.Lock = &kvpb.TxnLock{}
		return d
	}}
	gated := troubledStores{func() *kvpb.ErrorDetail {
		d := kvpb.Detail(kvpb.Reason_REASON_BUSY, "being spread")
		d.Gate = &kvpb.Gate{}
		return d
	}}
	for name, c := range map[string]struct {
		stores  troubledStores
		timeout time.Duration
		kind    retry.Kind
		want    pdpb.TimeoutCause
	}{
		"a silent store":           {timeout: time.Second, want: pdpb.TimeoutCause_TIMEOUT_CAUSE_NO_ANSWER},
		"a busy store":             {stores: refusing(kvpb.Reason_REASON_BUSY), timeout: time.Second, want: pdpb.TimeoutCause_TIMEOUT_CAUSE_BUSY},
		"no leader":                {stores: refusing(kvpb.Reason_REASON_NOT_LEADER), timeout: time.Second, want: pdpb.TimeoutCause_TIMEOUT_CAUSE_NO_LEADER},
		"a tiny deadline":          {timeout: 100 * time.Millisecond},
		"a tiny deadline and BUSY": {stores: refusing(kvpb.Reason_REASON_BUSY), timeout: 100 * time.Millisecond},
		"a lock":                   {stores: locked, timeout: time.Second},
		"a gate":                   {stores: gated, timeout: time.Second},
		"a blocking command":       {timeout: time.Second, kind: retry.KeyWait},
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				d := dispatcherOf(t, c.stores)
				for began := time.Now(); time.Since(began) < 8*time.Second; {
					ended := make(chan struct{})
					d.launch(&flight{
						dispatcher: d, ctx: guard.Trusted(t.Context()), deadline: time.Now().Add(c.timeout), attempts: retry.Attempts{Kind: c.kind},
						req:     &kvpb.Request{Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{Key: []byte("k")}}},
						respond: func(*kvpb.Response) { close(ended) },
					})
					<-ended
				}
				switch got := d.Timeouts(); {
				case c.want == 0 && len(got) == 0:
				case len(got) != 1 || got[0].Cause != c.want || got[0].Count != 8 || got[0].Shard != 1:
					t.Errorf("got %v, want %v", got, c.want)
				}
			})
		})
	}
}

func TestTimeoutsAreReportedFromTheThirdWaveUntilAPause(t *testing.T) {
	var all timeouts
	at := func(s int) time.Time { return time.Unix(int64(1_700_000_000+s), 0) }
	for _, step := range []struct {
		second, timeouts int
		reported         bool
	}{
		{0, 100, false},
		{1, 100, false},
		{2, 100, false}, // one stall
		{20, 100, false},
		{30, 100, false},
		{40, 1, true},
		{54, 1, true},
		{68, 0, true},
		{69, 0, false},
		{70, 1, false},
	} {
		for range step.timeouts {
			all.note(timeoutKind{}, 1, "", at(step.second))
		}
		if got := all.report(at(step.second)); (len(got) > 0) != step.reported {
			t.Errorf("at %d s: got %v", step.second, got)
		}
	}
}
