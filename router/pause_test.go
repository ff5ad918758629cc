package router

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// A leader transfer causes several redirects. They must not count as failures.
func TestLeaderHintsDoNotIncreaseBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &control{slow: newSlowLog(slog.New(slog.DiscardHandler), 0), admission: admission{maxRequests: 1}}
		c.metrics = newMetrics(prometheus.NewRegistry(), c)
		c.closing.Store(true) // so that the attempt behind the pause is the last
		landed := make(chan time.Time, 1)
		f := &flight{
			control: c, ctx: t.Context(), request: &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{}}},
			attempts: maxFastRetries, fastRetries: maxFastRetries, deadline: time.Now().Add(time.Minute),
			respond: func(*kvpb.Response) { landed <- time.Now() },
		}
		began := time.Now()
		f.retryLater(kvpb.Detail(kvpb.Reason_REASON_NOT_LEADER, "no leader yet"), retryOther, 0)
		if paused := (<-landed).Sub(began); paused > 2*firstPause {
			t.Errorf("it paused for %v", paused)
		}
	})
}

func TestBackoffIsShortOnlyDuringAnElection(t *testing.T) {
	if p := pause(electionPauses-1, retryOther, 0); p >= maxPause/2 {
		t.Errorf("it pauses for %v during an election", p)
	}
	if p := pause(electionPauses, retryOther, 0); p < maxPause/2 {
		t.Errorf("it pauses for %v in a long outage", p)
	}
	if p := pause(electionPauses-1, retrySame, 0); p < maxPause/2 {
		t.Errorf("it pauses for %v at a busy store", p)
	}
}

// Clients that never read delay large values only once.
func TestStalledClientsDelayLargeValuesOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &budget.Budget{Max: 256 << 20}
		h.ForceAcquire(200 << 20)
		g := newLargeValueLimiter(h)
		fetch := func(times int) time.Duration {
			began := time.Now()
			for range times {
				leave, err := g.acquire(t.Context(), maxLargeBytes)
				if err != nil {
					t.Fatal(err)
				}
				leave()
			}
			return time.Since(began)
		}
		if took := fetch(20); took < drainTimeout || took > 2*drainTimeout {
			t.Errorf("it took %v", took)
		}
		h.ForceAcquire(40 << 20) // of another client that does not
		if took := fetch(20); took < drainTimeout || took > 2*drainTimeout {
			t.Errorf("with one more it took %v", took)
		}
		h.Release(240 << 20) // they have left
		if took := fetch(20); took > 0 {
			t.Errorf("with no client to wait for it took %v", took)
		}
		h.ForceAcquire(140 << 20) // of clients that may yet take them
		if took := fetch(1); took < drainTimeout {
			t.Errorf("new ones were waited for for %v", took)
		}
	})
}

// An unresponsive store loses its reservations.
func TestUnresponsiveStoreLosesItsReservation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newLargeValueLimiter(&budget.Budget{Max: 256 << 20})
		began := time.Now()
		silent, err := g.acquire(t.Context(), maxLargeBytes)
		if err != nil {
			t.Fatal(err)
		}
		leave, err := g.acquire(t.Context(), maxLargeBytes)
		if took := time.Since(began); err != nil || took > reservationTimeout {
			t.Fatalf("the next came after %v, %v", took, err)
		}
		silent() // after all
		if g.memory.TryAcquire(1) {
			t.Error("room was given back twice")
		}
		leave()
	})
}
