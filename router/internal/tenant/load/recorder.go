package load

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

const (
	// samplesPerTick is how many samples a router aims to take per second. A busy router reaches at least half of this.
	// A report covers 10 to 20 s, so a key with 1 % of the work gets 25 to 100 samples.
	samplesPerTick = 512
	// maxInterval keeps the cost of sampling constant up to 30 million request units per second.
	maxInterval = 1 << 16
	// windowLength is the length of the periods, or windows, in which samples are collected. A traffic report covers
	// the current window so far and the previous one.
	windowLength = 10 * time.Second
)

// Recorder estimates the traffic of a router by key, prefix, shard, user, namespace and connection. It is safe for
// concurrent use.
//
// Counting every request would cost a lock and several map lookups. So the Recorder samples work. Picture the [Use]s of a
// request in a row, each as long as its work. From a random start, a mark falls on every Nth request unit, and a use with
// a mark is sampled. The code calls N the interval. A small get is thus sampled one time in N, and then counts N times.
// A use of N units or more always has a mark and counts once, so no heavy request is missed.
//
// N grows with the traffic, so that the cost of sampling stays constant. On a quiet router N is 1. Tick recomputes N
// every second. During a sudden burst, N also doubles after every samplesPerTick samples.
//
// Samples are collected in time windows. A report covers the current and the previous window, and older windows are
// dropped.
type Recorder struct {
	interval atomic.Uint32
	// This padding prevents false sharing: every request reads r.interval, while samples write to the fields below.
	_ [60]byte

	mu                sync.Mutex
	current, previous window
	samples           int // the number of samples since the last tick
	// covered is the sum of the intervals of those samples. It counts a heavy use as one interval and not as its work,
	// so that a few scans do not make the Recorder miss the small requests of a quiet router.
	covered uint64

	slow slowRequests
}

// NewRecorder returns an empty Recorder. The caller must call Run, or call Tick regularly, so that old samples are
// dropped.
func NewRecorder(now time.Time) *Recorder {
	r := &Recorder{current: newWindow(now), previous: newWindow(now)}
	r.interval.Store(1)
	return r
}

// Pick says where the marks fall on a request's work: at first, first+step, and so on.
type Pick struct{ first, step, extra work.Units }

// Pick decides at random whether to sample a request. If it returns true, the caller must pass the request to Add. The
// request's work is [work.Request] for each of its keys, of which it has at least one, and the extra work. Pick costs an
// atomic load and a random number.
func (r *Recorder) Pick(keys int, extra work.Units) (Pick, bool) {
	step := work.Units(r.interval.Load()) * work.Request
	first := work.Units(uint64(rand.Uint32()) * uint64(step) >> 32)
	return Pick{first, step, extra}, first < work.Units(keys)*work.Request+extra
}

// AddUse is Pick and Add for a single use in no shard, whose extra work is that of its bytes and the given one.
func (r *Recorder) AddUse(caller *guard.Caller, u Use, extra work.Units) {
	if pick, ok := r.Pick(max(1, u.Reads+u.Writes), extra+work.Bytes(u.Bytes)); ok {
		r.Add(pick, caller, Request{Uses: []Use{u}})
	}
}

// AddDelivery is AddUse for a watch's message, which is weighed like a page of a scan. If "exact" is set, the watch is
// of the span's first key only.
func (r *Recorder) AddDelivery(caller *guard.Caller, watched guard.Span, exact bool, changes, bytes int) {
	u := Use{Key: watched.Start, Bytes: bytes}
	if !exact {
		u = u.OfRange(watched.Start, watched.End)
	}
	r.AddUse(caller, u, work.Units(changes)*work.Record)
}

// Add counts the sampled uses of a client's request. It ignores the router's own requests. It also ignores requests
// without valid credentials, because their user name is unverified.
func (r *Recorder) Add(p Pick, caller *guard.Caller, q Request) {
	login, etcd, known := clientOf(caller)
	if !known {
		return
	}
	from := origin{login: login, etcd: etcd, connection: caller.Connection(), refused: q.Refused}
	extras, nextMark := q.divide(p.extra), p.first
	q.eachUse(func(u Use) {
		units := u.leastWork() + extras.extraOf(&u)
		nextMark -= units
		if nextMark >= 0 {
			return
		}
		marks := (p.step - 1 - nextMark) / p.step
		nextMark += marks * p.step
		r.addSample(&from, &sample{Use: u, shard: q.shardOf(&u), units: units, step: p.step, marks: uint64(marks)})
	})
}

// addSample also doubles the interval after every samplesPerTick samples, so that a sudden burst stays cheap.
func (r *Recorder) addSample(from *origin, s *sample) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.current.add(from, s)
	r.covered += uint64(s.interval())
	r.samples++
	if r.samples%samplesPerTick == 0 {
		r.interval.Store(min(2*r.interval.Load(), maxInterval))
	}
}

// Run calls Tick every second until ctx ends, to adapt the sampling rate and drop old samples.
func (r *Recorder) Run(ctx context.Context) {
	for tick := time.Tick(time.Second); ; {
		select {
		case <-tick:
			r.Tick(time.Now())
		case <-ctx.Done():
			return
		}
	}
}

// Tick does the Recorder's periodic work. It chooses the interval, based on the traffic since the last call. Once per
// windowLength, it also starts a new window, and keeps only the one that has just ended.
func (r *Recorder) Tick(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	interval := uint64(1)
	for interval < maxInterval && r.covered/interval >= samplesPerTick {
		interval *= 2
	}
	r.interval.Store(uint32(interval))
	r.samples, r.covered = 0, 0
	if now.Sub(r.current.began) >= windowLength {
		r.current, r.previous = r.previous, r.current
		r.current.reset(now)
	}
}

// seconds returns how many seconds of traffic the Recorder's counts cover, but at least 1. The caller must hold r.mu.
func (r *Recorder) seconds(now time.Time) float64 { return max(1, now.Sub(r.previous.began).Seconds()) }
