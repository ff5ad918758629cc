package dispatch

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/backend"
	"github.com/miruvor/miruvor/router/routes"
)

// A leader transfer causes several redirects. They must not count as failures.
func TestLeaderHintsDoNotIncreaseBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(Config{Stores: &backend.Pool{}, MaxInflight: 8, Metrics: prometheus.NewRegistry(), QueueOf: func(context.Context) *budget.Budget { return nil }})
		d.Close() // so that the attempt after the backoff is the last
		landed := make(chan time.Time, 1)
		f := &flight{
			dispatcher: d, ctx: t.Context(), name: "get", req: &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{}}},
			attempts: maxFastRetries, fastRetries: maxFastRetries, deadline: time.Now().Add(time.Minute),
			respond: func(*kvpb.Response) { landed <- time.Now() },
		}
		began := time.Now()
		f.retryLater(kvpb.Detail(kvpb.Reason_REASON_NOT_LEADER, "no leader yet"), retryOther, 0)
		if paused := (<-landed).Sub(began); paused > 2*firstBackoff {
			t.Errorf("it paused for %v", paused)
		}
	})
}

func TestBackoffIsShortOnlyDuringAnElection(t *testing.T) {
	if p := backoff(electionBackoffs-1, retryOther, 0); p >= maxBackoff/2 {
		t.Errorf("it pauses for %v during an election", p)
	}
	if p := backoff(electionBackoffs, retryOther, 0); p < maxBackoff/2 {
		t.Errorf("it pauses for %v in a long outage", p)
	}
	if p := backoff(electionBackoffs-1, retrySame, 0); p < maxBackoff/2 {
		t.Errorf("it pauses for %v at a busy store", p)
	}
}

func TestAShardWithoutItsFirstLeaderIsPolledQuicklyForAWhile(t *testing.T) {
	f := &flight{route: &routes.Route{}}
	for ; f.backoffs < maxShortBackoffs; f.backoffs++ {
		if p := f.nextBackoff(retryOther, 0); p > 2*shortBackoff {
			t.Fatalf("backoff %d lasts %v", f.backoffs, p)
		}
	}
	f.backoffs += electionBackoffs
	if p := f.nextBackoff(retryOther, 0); p < maxBackoff/2 {
		t.Errorf("it pauses for %v in a long outage", p)
	}
}
