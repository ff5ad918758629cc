package dispatch

import (
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/routing/retry"
)

// Timeouts lists the requests that have timed out lately, in no order. It is empty unless they keep doing so.
func (d *Dispatcher) Timeouts() []*pdpb.Timeouts { return d.timeouts.report(time.Now()) }

// noteTimeout records a finished request if the cluster has kept it waiting until its deadline, or until its client
// left. The router's own waits, as for a quota, do not count. A transaction counts through its steps.
func (f *flight) noteTimeout(r *kvpb.Response) {
	a := &f.attempts
	if (f.roundTrip < minTimeoutWait && f.firstBackoff == 0) || a.Kind != retry.Ordinary || f.metLock || f.txn != nil {
		return
	}
	now, reason := time.Now(), r.GetError().GetReason()
	expired := reason == kvpb.Reason_REASON_DEADLINE || reason == kvpb.Reason_REASON_DEADLINE_PASSED || (r.GetError() != nil && !now.Before(f.deadline))
	if !expired && f.ctx.Err() == nil {
		return
	}
	shard := a.Route.Shard
	switch {
	case f.roundTrip >= minTimeoutWait:
		f.dispatcher.timeouts.note(timeoutKind{pdpb.TimeoutCause_TIMEOUT_CAUSE_NO_ANSWER, a.Store}, shard, "", now)
	case now.Sub(f.began)-f.firstBackoff < minTimeoutWait:
	case !a.WaitsAtStore():
		f.dispatcher.timeouts.note(timeoutKind{cause: pdpb.TimeoutCause_TIMEOUT_CAUSE_NO_LEADER}, shard, a.LastErr.Message, now)
	case f.step == nil: // The steps of transactions also yield to waiting writes, without meeting a lock.
		f.dispatcher.timeouts.note(timeoutKind{pdpb.TimeoutCause_TIMEOUT_CAUSE_BUSY, a.Store}, shard, a.LastErr.Message, now)
	}
}

// timeouts tells whether requests keep timing out. An episode is a series of timeouts without a pause of
// timeoutsEndAfter. It is reported once it is more than a single stall, and then until it ends, so that health does
// not flap. The zero value is ready for use.
type timeouts struct {
	mu          sync.Mutex
	began, last time.Time
	// waves counts the episode's timeouts, except those within timeoutWave of the last one counted, at waveBegan.
	waves     int
	waveBegan time.Time
	// counts has at most two entries per store.
	counts map[timeoutKind]*timeoutCount
}

type timeoutKind struct {
	cause pdpb.TimeoutCause
	store ident.StoreID
}

type timeoutCount struct {
	n           uint64
	first, last time.Time
	shard       ident.ShardID
	refusal     string
}

func (t *timeouts) note(kind timeoutKind, shard ident.ShardID, refusal string, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now.Sub(t.last) >= timeoutsEndAfter {
		t.began, t.waves, t.counts = now, 0, map[timeoutKind]*timeoutCount{}
	}
	t.last = now
	if now.Sub(t.waveBegan) >= timeoutWave {
		t.waves++
		t.waveBegan = now
	}
	c := t.counts[kind]
	if c == nil {
		c = &timeoutCount{first: now}
		t.counts[kind] = c
	}
	c.n++
	c.last, c.shard, c.refusal = now, shard, refusal
}

func (t *timeouts) report(now time.Time) (all []*pdpb.Timeouts) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.counts, func(_ timeoutKind, c *timeoutCount) bool { return now.Sub(c.last) >= timeoutsEndAfter })
	if t.waves < minTimeoutWaves || t.last.Sub(t.began) < timeoutsReportedAfter {
		return nil
	}
	msAgo := func(at time.Time) uint64 { return uint64(max(0, now.Sub(at).Milliseconds())) }
	for kind, c := range t.counts {
		all = append(all, &pdpb.Timeouts{
			Cause: kind.cause, Store: uint64(kind.store), Count: c.n, FirstMsAgo: msAgo(c.first), LastMsAgo: msAgo(c.last),
			Shard: uint64(c.shard), Refusal: fmt.Sprintf("%.300s", strings.ToValidUTF8(c.refusal, "?")),
		})
	}
	return all
}

func (t *timeouts) register(r prometheus.Registerer) {
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "miruvor_router_recent_timeouts", Help: "Requests that have timed out, while they keep doing so. It is 0 from 15 s after the last.",
	}, func() (n float64) {
		for _, c := range t.report(time.Now()) {
			n += float64(c.Count)
		}
		return n
	}))
}
