package load

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

const (
	// samplesPerTick is how many samples the Recorder aims to take each second. A key with 1 % of the requests then
	// gets 25 to 100 samples in a report.
	samplesPerTick = 512
	// maxInterval bounds the sampling interval. It is enough for 30 million keys per second.
	maxInterval = 1 << 16
	// windowLength is the duration of one window of samples. A report covers between one and two windows.
	windowLength = 10 * time.Second
)

// Recorder estimates the traffic of a router by key, shard and user. It is safe for concurrent use.
//
// Counting every request would put a lock and three map lookups on the path of put and get. So a
// listener first calls Pick, which takes each key with a chance of one in the current interval, and
// only a picked key reaches Add. It counts there as many times as that interval says, so estimates
// stay unbiased when the interval changes.
//
// The interval keeps the cost constant. Each tick sets it from the last second's traffic, and a
// burst doubles it after every samplesPerTick samples. A quiet router counts every request.
//
// Samples go into the current window. A report adds the previous one, and older ones are dropped.
// So nothing is kept of a key, shard or user without recent traffic.
type Recorder struct {
	mask atomic.Uint32 // the sampling interval minus one; the interval is a power of two
	// This padding keeps the writes of samples out of the cache line of the field mask, which every request reads.
	_ [60]byte

	mu                sync.Mutex
	current, previous window
	samples           int    // the number of samples since the last tick
	estimate          uint64 // the number of keys that the samples since the last tick stand for

	slow slowRequests
}

// window holds the samples of one period. Its maps are bounded because the number of samples is.
type window struct {
	began  time.Time
	keys   keyTable
	shards map[ident.ShardID]counts
	users  map[string]counts

	namespaces map[keyspace.Namespace]counts // a key's prefix determines its namespace

	// longestInterval is the largest sampling interval in this window: the most keys that one sample stands for.
	longestInterval int
}

// counts holds traffic as estimated from samples.
type counts struct{ reads, writes, bytes uint64 }

func (c counts) plus(other counts) counts {
	return counts{c.reads + other.reads, c.writes + other.writes, c.bytes + other.bytes}
}

func (c counts) requests() uint64 { return c.reads + c.writes }

// NewRecorder returns an empty Recorder. Without Run or Tick it never forgets a sample.
func NewRecorder(now time.Time) *Recorder {
	return &Recorder{current: newWindow(now), previous: newWindow(now)}
}

func newWindow(now time.Time) window {
	return window{
		began: now, keys: newKeyTable(), shards: map[ident.ShardID]counts{}, users: map[string]counts{}, namespaces: map[keyspace.Namespace]counts{},
	}
}

// Pick says which keys of a request are sampled: those at the indexes first, first+interval, first+2*interval, and so
// on.
type Pick struct{ first, interval, keys int }

// Pick decides whether a request with the given number of keys (at least 1) is sampled, and so must be passed to Add.
// It costs an atomic load and a random number.
func (r *Recorder) Pick(keys int) (Pick, bool) {
	mask := r.mask.Load()
	first := int(rand.Uint32() & mask)
	return Pick{first, int(mask) + 1, keys}, first < keys
}

// Add counts the sampled keys of a client's request. It ignores the router's own requests. It also ignores requests
// without valid credentials, because their user name is unverified.
func (r *Recorder) Add(p Pick, caller *guard.Caller, q Request) {
	user, known := caller.User()
	if !known {
		return
	}
	weight := uint64(p.interval)
	bytes := uint64(q.bytes()) * weight / uint64(p.keys)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.current.longestInterval = max(r.current.longestInterval, p.interval)
	for i := p.first; i < p.keys; i += p.interval {
		key, writes := q.operation(i)
		c := counts{reads: weight, bytes: bytes}
		if writes {
			c = counts{writes: weight, bytes: bytes}
		}
		r.current.add(user, q.shardOf(key), key, c)
		r.countSample(weight)
	}
}

func (w *window) add(user string, shard ident.ShardID, key []byte, c counts) {
	w.users[user] = w.users[user].plus(c)
	if shard == 0 {
		return
	}
	w.shards[shard] = w.shards[shard].plus(c)
	if len(key) > 0 {
		w.keys.add(key, user, shard, c)
		w.addToNamespace(key, c)
	}
}

// countSample records a sample, and doubles the sampling interval after every samplesPerTick samples. The argument is
// the number of keys that the sample stands for. The caller must hold r.mu.
func (r *Recorder) countSample(weight uint64) {
	r.estimate += weight
	r.samples++
	if r.samples%samplesPerTick == 0 {
		r.mask.Store(min(2*r.mask.Load()+1, maxInterval-1))
	}
}

// Run ticks every second until ctx ends.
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

// Tick adapts the sampling interval to the traffic, and starts a new window of samples when the current window is
// complete.
func (r *Recorder) Tick(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	interval := uint64(1)
	for interval < maxInterval && r.estimate/interval >= samplesPerTick {
		interval *= 2
	}
	r.mask.Store(uint32(interval - 1))
	r.samples, r.estimate = 0, 0
	if now.Sub(r.current.began) >= windowLength {
		r.current, r.previous = r.previous, r.current
		r.current.reset(now)
	}
}

// reset empties the window. It keeps the allocated memory, so that sampling does not allocate under a steady load.
func (w *window) reset(now time.Time) {
	w.began, w.longestInterval = now, 0
	w.keys.reset()
	clear(w.shards)
	clear(w.users)
	clear(w.namespaces)
}

// snapshot is a copy of the Recorder's current and previous windows of samples. A key may appear twice, once for each
// window.
type snapshot struct {
	seconds  float64
	interval uint32
	keys     []keyEntry
	shards   map[ident.ShardID]counts
	users    map[string]counts
}

func (r *Recorder) snapshot(now time.Time) snapshot {
	s := snapshot{shards: map[ident.ShardID]counts{}, users: map[string]counts{}}
	r.mu.Lock()
	defer r.mu.Unlock()
	s.seconds = r.seconds(now)
	s.interval = r.mask.Load() + 1
	for _, w := range []*window{&r.previous, &r.current} {
		s.keys = append(s.keys, w.keys.entries...)
		for shard, c := range w.shards {
			s.shards[shard] = s.shards[shard].plus(c)
		}
		for user, c := range w.users {
			s.users[user] = s.users[user].plus(c)
		}
	}
	return s
}

// seconds returns the time that the current and the previous window of samples cover together. The caller must hold
// r.mu.
func (r *Recorder) seconds(now time.Time) float64 { return max(1, now.Sub(r.previous.began).Seconds()) }
