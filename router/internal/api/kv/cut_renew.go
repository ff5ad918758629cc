package kv

import (
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/routing/cut"
)

// The type "renewals" ensures that reads renew a cut once in each period. Each shard drops its part when that part goes
// unused for a while. So a read from one shard must renew the cut on all the others.
type renewals struct {
	period time.Duration

	mu      sync.Mutex
	since   time.Time
	renewed map[uint64]bool
}

// begin reports whether the caller must now renew a cut, so that it does not expire.
func (r *renewals) begin(cut uint64, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.since) >= r.period || len(r.renewed) == maxRenewedCuts {
		r.since, r.renewed = now, map[uint64]bool{}
	}
	due := !r.renewed[cut]
	r.renewed[cut] = true
	return due
}

func (c *cuts) renewalsOf(of *cut.Cut) *renewals {
	if of.Snapshot != nil {
		return c.snapshotRenewals
	}
	return c.renewals
}

// renewIfDue extends the lifetime of a cut on all shards, unless that was done recently. Without renewals, a long read
// of one shard would let the cut expire on the other shards.
func (s *Service) renewIfDue(c *cut.Cut) {
	if now := time.Now(); s.cuts.renewalsOf(c).begin(c.ID, now) {
		for _, step := range c.Renewals(now.Add(s.calls.DefaultTimeout)) {
			s.startStep(step, func(*kvpb.Response) {})
		}
	}
}

// scanPinned runs a scan of a client's cut or snapshot.
func (s *Service) scanPinned(call calls.Call, c *cut.Cut, r *kvpb.ScanRequest, send Sender, scan plainkeys.ScanFunc) error {
	mayIdle := func(waited time.Duration) bool { return waited < LongSendTimeout }
	return s.whileRenewing(c, mayIdle, send, func(send func(*kvpb.ScanResponse) error) error { return call.Keys.Scan(r, send, scan) })
}

// whileRenewing runs a scan of a cut or a snapshot, which it renews while the scan is open (B40).
//
// The router cannot tell a client that has stopped from one that works through its buffers. If it ended the scan, the
// pins could expire before the client resumes. So it waits as long as mayIdle allows, unless the pins are gone.
func (s *Service) whileRenewing(c *cut.Cut, mayIdle func(time.Duration) bool, send Sender, scan func(func(*kvpb.ScanResponse) error) error) error {
	done := make(chan struct{})
	defer close(done)
	go s.renewUntil(c, done)
	mayWait := func(waited time.Duration) bool {
		return mayIdle(waited) && !s.awaitSteps(c.Renewals(time.Now().Add(s.calls.DefaultTimeout)))
	}
	return scan(func(m *kvpb.ScanResponse) error {
		s.renewIfDue(c) // Short scans of one shard must keep the others too.
		return send(m, mayWait)
	})
}

func (s *Service) renewUntil(c *cut.Cut, done <-chan struct{}) {
	due := time.NewTicker(s.cuts.renewalsOf(c).period)
	defer due.Stop()
	for {
		select {
		case <-due.C:
			s.renewIfDue(c)
		case <-done:
			return
		}
	}
}
