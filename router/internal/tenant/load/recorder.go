package load

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

const (
	// samplesPerTick is how many requested keys a router aims to sample per second, to estimate its traffic. A busy
	// router reaches at least half of this. A report covers 10 to 20 s, so a key with 1 % of the traffic gets 25 to
	// 100 samples.
	samplesPerTick = 512
	// The router samples one in N requested keys, and raises N as traffic grows. maxInterval is the highest N. It
	// keeps the cost of sampling constant up to 30 million keys per second.
	maxInterval = 1 << 16
	// windowLength is the length of the periods, or windows, in which samples are collected. A traffic report covers
	// the current window so far and the previous one.
	windowLength = 10 * time.Second
)

// Recorder estimates the traffic of a router by key, shard and user. It is safe for concurrent use.
//
// Counting every request would cost a lock and three map lookups. So Pick samples one key in N at random, and Add
// counts each sampled key N times. The code calls N the interval.
//
// N grows with the traffic, so that the cost of sampling stays constant. On a quiet router N is 1. Tick recomputes N
// every second. During a sudden burst, N also doubles after every samplesPerTick samples.
//
// Samples are collected in time windows. A report covers the current and the previous window, and older windows are
// dropped.
type Recorder struct {
	// The Recorder samples one in N requested keys, where N is a power of two. "mask" is N-1, and is applied to a
	// random number.
	mask atomic.Uint32
	// This padding prevents false sharing: every request reads r.mask, while samples write to the fields below.
	_ [60]byte

	mu                sync.Mutex
	current, previous window
	samples           int // the number of samples since the last tick
	// "estimate" is roughly how many keys clients have requested since the last call of Tick. It is extrapolated from
	// the sampled keys.
	estimate uint64

	slow slowRequests
}

// window holds the sampled traffic of one period. Its maps cannot grow without bound, because a period has a limited
// number of samples.
type window struct {
	began  time.Time
	keys   keyTable
	shards map[ident.ShardID]counts
	logins map[access.Login]counts

	// "namespaces" holds the traffic of each namespace. A requested key is counted for the namespace whose prefix it
	// has.
	namespaces map[keyspace.Namespace]counts

	// The router samples one in N requested keys, and varies N with the load. longestInterval is the highest N during
	// this window.
	longestInterval int
}

// counts holds traffic as estimated from samples.
type counts struct{ reads, writes, bytes uint64 }

func (c counts) plus(other counts) counts {
	return counts{c.reads + other.reads, c.writes + other.writes, c.bytes + other.bytes}
}

func (c counts) requests() uint64 { return c.reads + c.writes }

// NewRecorder returns an empty Recorder. The caller must call Run, or call Tick regularly, so that old samples are
// dropped.
func NewRecorder(now time.Time) *Recorder {
	return &Recorder{current: newWindow(now), previous: newWindow(now)}
}

func newWindow(now time.Time) window {
	return window{
		began: now, keys: newKeyTable(), shards: map[ident.ShardID]counts{}, logins: map[access.Login]counts{}, namespaces: map[keyspace.Namespace]counts{},
	}
}

// Pick says which keys of a request are sampled: those at the indexes first, first+interval, first+2*interval, and so
// on.
type Pick struct{ first, interval, keys int }

// Pick decides at random whether to sample a request for the traffic statistics. If it returns true, the caller must
// pass the request to Add. "keys" is the request's number of keys, at least 1. Pick costs an atomic load and a random
// number.
func (r *Recorder) Pick(keys int) (Pick, bool) {
	mask := r.mask.Load()
	first := int(rand.Uint32() & mask)
	return Pick{first, int(mask) + 1, keys}, first < keys
}

// Add counts the sampled keys of a client's request. It ignores the router's own requests. It also ignores requests
// without valid credentials, because their user name is unverified.
func (r *Recorder) Add(p Pick, caller *guard.Caller, q Request) {
	login, etcd, known := clientOf(caller)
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
		r.current.add(login, q.shardOf(key), etcd, key, c)
		r.countSample(weight)
	}
}

func (w *window) add(login access.Login, shard ident.ShardID, etcd string, key []byte, c counts) {
	w.logins[login] = w.logins[login].plus(c)
	if shard == 0 {
		return
	}
	w.shards[shard] = w.shards[shard].plus(c)
	if len(key) > 0 {
		w.keys.add(nameOf(etcd, key), login, shard, c)
	}
	w.addToNamespace(etcd, key, c)
}

// countSample counts one sampled key. "weight" is the number of requested keys that the sample stands for. After
// every samplesPerTick samples, the sampling rate is halved, so that a sudden burst stays cheap. The caller must hold
// r.mu.
func (r *Recorder) countSample(weight uint64) {
	r.estimate += weight
	r.samples++
	if r.samples%samplesPerTick == 0 {
		r.mask.Store(min(2*r.mask.Load()+1, maxInterval-1))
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

// Tick does the Recorder's periodic work. It chooses what fraction of the requests to sample, based on the traffic
// since the last call. Once per windowLength, it also starts a new window, and keeps only the one that has just ended.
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

// reset clears the traffic counts in w, to begin a new measuring period. It keeps the allocated memory, so that
// sampling does not allocate under a steady load.
func (w *window) reset(now time.Time) {
	w.began, w.longestInterval = now, 0
	w.keys.reset()
	clear(w.shards)
	clear(w.logins)
	clear(w.namespaces)
}

// tally is a copy of the Recorder's traffic counts, from which a load report is built. It covers the current and
// the previous measuring period. A key may appear twice, once for each period.
type tally struct {
	seconds  float64
	interval uint32
	keys     []keyEntry
	shards   map[ident.ShardID]counts
	logins   map[access.Login]counts
}

func (r *Recorder) tally(now time.Time) tally {
	s := tally{shards: map[ident.ShardID]counts{}, logins: map[access.Login]counts{}}
	r.mu.Lock()
	defer r.mu.Unlock()
	s.seconds = r.seconds(now)
	s.interval = r.mask.Load() + 1
	for _, w := range []*window{&r.previous, &r.current} {
		s.keys = append(s.keys, w.keys.entries...)
		for shard, c := range w.shards {
			s.shards[shard] = s.shards[shard].plus(c)
		}
		for login, c := range w.logins {
			s.logins[login] = s.logins[login].plus(c)
		}
	}
	return s
}

// seconds returns how many seconds of traffic the Recorder's counts cover, but at least 1. The caller must hold r.mu.
func (r *Recorder) seconds(now time.Time) float64 { return max(1, now.Sub(r.previous.began).Seconds()) }
