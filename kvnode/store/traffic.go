package store

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/kvnode/iowait"
	"github.com/miruvor/miruvor/kvnode/store/watchdog"
)

// served counts the reads and writes that a replica has admitted. The placement driver uses these counts to balance
// load.
type served struct{ reads, writes atomic.Uint64 }

// Each key of a Fetch counts as one read, because a router may send many gets as one Fetch.
func (s *served) count(r *Request) {
	if r.isRead() {
		s.reads.Add(uint64(max(1, len(r.Call.GetFetch().GetKeys()))))
		return
	}
	s.writes.Add(1)
}

// loadCounters helps the placement driver to avoid harmful splits (S25). A split slows down scans of all shards, and
// adds work to an overloaded store. So firstPages counts the first pages served for such scans, and "overloads"
// counts the requests refused due to overload.
type loadCounters struct{ firstPages, overloads atomic.Uint64 }

// FirstScanPages measures how often clients start a scan of all shards. Such a scan reads a first page from every
// shard. The result is the number of these pages that this store has served.
func (s *Store) FirstScanPages() uint64 { return s.load.firstPages.Load() }

// OverloadRefusals counts the requests that were refused because they would wait too long.
func (s *Store) OverloadRefusals() uint64 { return s.load.overloads.Load() }

// activity records whether a request has arrived in this tick, and in the one before.
type activity struct{ current, previous atomic.Bool }

func (a *activity) note() {
	if !a.current.Load() { // most requests thus write no shared memory
		a.current.Store(true)
	}
}

func (a *activity) tick() { a.previous.Store(a.current.Swap(false)) }

// HasClients reports whether a request has arrived within the last one or two ticks. That is short, so that an
// occasional request hardly slows a snapshot (R92).
func (s *Store) HasClients() bool { return s.activity.current.Load() || s.activity.previous.Load() }

// latencyAverage is a moving average of how long one kind of disk write takes. The placement driver detects slow
// stores by comparing the highest average of each store.
type latencyAverage struct {
	micros atomic.Uint64
	// observed is set if a write was measured since the average was last read.
	observed atomic.Bool
}

// observe adds the duration of one write to the average, which covers about the last eight writes. Concurrent calls
// may lose a sample, which is harmless.
func (p *latencyAverage) observe(took time.Duration) { p.observeUpTo(took, math.MaxUint64) }

// observeUpTo also limits the resulting average.
func (p *latencyAverage) observeUpTo(took time.Duration, maxMicros uint64) {
	old := p.micros.Load()
	p.micros.Store(min(old-old/8+uint64(took.Microseconds())/8, maxMicros))
	p.observed.Store(true)
}

// observeWait runs and observes a write that also needs CPU. It leaves that time out, unless the average is so low that
// the measurement would cost more than it matters.
func (p *latencyAverage) observeWait(write func()) {
	const negligibleMicros = 1000
	if p.micros.Load() >= negligibleMicros {
		p.observe(iowait.Asleep(write))
		return
	}
	began := time.Now()
	write()
	// This time may be mere lack of a core. It can have the next write measured, but no further ones.
	p.observeUpTo(time.Since(began), negligibleMicros)
}

// recent returns the average latency in microseconds. If no write was measured since the previous call, the average
// is halved. Otherwise an idle store would keep looking slow.
func (p *latencyAverage) recent() uint64 {
	if !p.observed.Swap(false) {
		p.micros.Store(p.micros.Load() / 2)
	}
	return p.micros.Load()
}

// inFlightTimer measures how long a goroutine's current disk write has been running. "began" is nil if no write is in
// progress.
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

// WriteMicros returns the store's recent write latency, in microseconds. It is the longest of these times:
//   - The average time for which a commit to the engine waits. Using or lacking CPU does not count.
//   - The average time of a disk sync.
//   - The time that an unfinished commit or sync has waited so far.
//
// The averages decay while the store is idle.
func (s *Store) WriteMicros() uint64 {
	took := max(s.commits.recent(), s.syncs.recent())
	if s.Durability.syncsAlways() {
		took = max(took, s.responseSyncer.syncing.elapsedMicros())
	}
	for _, w := range s.workers {
		took = max(took, uint64(w.applier.committing.DiskWait().Microseconds()), w.logSyncer.syncing.elapsedMicros())
	}
	return took
}
