package store

import (
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/kvnode/store/watchdog"
)

// served counts a replica's admitted requests, by which the placement driver balances load.
type served struct{ reads, writes atomic.Uint64 }

// count counts each key of a Fetch as one read, because a router may send many gets as one Fetch.
func (s *served) count(r *Request) {
	if r.isRead() {
		s.reads.Add(uint64(max(1, len(r.Call.GetFetch().GetKeys()))))
		return
	}
	s.writes.Add(1)
}

// loadCounters counts scans over all shards, and refusals due to overload. The placement driver uses the counts to
// see when a split would do harm (S25).
type loadCounters struct{ firstPages, overloads atomic.Uint64 }

// FirstScanPages counts the first pages served for scans over all shards.
func (s *Store) FirstScanPages() uint64 { return s.load.firstPages.Load() }

// OverloadRefusals counts the requests that were refused because they would wait too long.
func (s *Store) OverloadRefusals() uint64 { return s.load.overloads.Load() }

// latencyAverage is the moving average of the latency of one kind of disk write. A store reports the highest of its
// averages, from which the placement driver detects slow stores.
type latencyAverage struct {
	micros atomic.Uint64
	// observed is set if there was a write since the last call of the method recent.
	observed atomic.Bool
}

// observe averages over about eight writes. Concurrent calls may lose a sample, harmlessly.
func (p *latencyAverage) observe(took time.Duration) {
	old := p.micros.Load()
	p.micros.Store(old - old/8 + uint64(took.Microseconds())/8)
	p.observed.Store(true)
}

// recent returns the average, which decays while nothing is written.
func (p *latencyAverage) recent() uint64 {
	if !p.observed.Swap(false) {
		p.micros.Store(p.micros.Load() / 2)
	}
	return p.micros.Load()
}

// inFlightTimer times the disk write that a loop is waiting for. The field began is nil if no write is in progress.
type inFlightTimer struct {
	began atomic.Pointer[time.Time]
	step  watchdog.Step
}

func (s *inFlightTimer) begin() {
	now := time.Now()
	s.began.Store(&now)
	s.step.Begin()
}

func (s *inFlightTimer) end() (took time.Duration) {
	took = time.Since(*s.began.Load())
	s.began.Store(nil)
	s.step.End()
	return took
}

func (s *inFlightTimer) elapsedMicros() uint64 {
	if began := s.began.Load(); began != nil {
		return uint64(time.Since(*began).Microseconds())
	}
	return 0
}

// WriteMicros is the latency of the commits and syncs that every write waits for, including those
// in progress. It decays on an idle store.
func (s *Store) WriteMicros() uint64 {
	took := max(s.commits.recent(), s.syncs.recent())
	if s.Durability.syncsAlways() {
		took = max(took, s.responseSyncer.syncing.elapsedMicros())
	}
	for _, w := range s.workers {
		took = max(took, w.applier.committing.elapsedMicros(), w.logSyncer.syncing.elapsedMicros())
	}
	return took
}
