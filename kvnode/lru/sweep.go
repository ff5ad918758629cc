package lru

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"github.com/twmb/murmur3"
)

const (
	// MaxVictims bounds the number of keys that one call of Choose returns for eviction.
	MaxVictims = 1024
	// These constants bound one search for keys to evict (Sweep.Choose). The search reads at least minRows keys, so
	// that it sees all of a small cache. It reads at most maxRows keys or maxReadBytes, so that it does not delay
	// other shards.
	minRows      = 256
	maxRows      = 4096
	maxReadBytes = 4 << 20
	// coldPart defines which keys are cold, meaning old enough to evict: the least recently used 1/coldPart of a
	// cache's keys.
	coldPart = 4
	// These constants bound the search for a key that is old enough to evict. Reading a key costs one unit of effort,
	// plus one for every effortBytes of data. When the total reaches maxEffort, the search settles for the keys that
	// it has just read, and evicts the oldest 1/fallbackPart of them. The cache may have older keys elsewhere.
	effortBytes  = 4 << 10
	maxEffort    = 4 * maxRows
	fallbackPart = 16
)

// Row describes one stored key that is considered for eviction.
type Row struct {
	Key     []byte
	Version uint64
	// Bytes is the storage that is freed if the key is evicted. ReadBytes is how much data was read to examine the
	// key.
	Bytes     uint64
	ReadBytes int
	// Evictable is false if the key is locked, or if only keys with an expiry may be evicted and this key has none.
	Evictable bool
}

// Rows calls the callback for each key of a cache in the range [from, to), in order, until the callback returns
// false. A nil bound is open. The key of a row is valid only during the callback.
type Rows func(from, to []byte, visit func(Row) bool) error

// Amount is a number of keys and their total size.
type Amount struct{ Keys, Bytes uint64 }

func (a *Amount) add(r *Row) {
	a.Keys++
	a.Bytes += r.Bytes
}

func (a Amount) covers(need Amount) bool {
	return a.Keys >= MaxVictims || (a.Keys >= need.Keys && a.Bytes >= need.Bytes)
}

// Goal tells Sweep.Choose how much to evict from a cache. If Goal.Need is zero, nothing is evicted, and the call only
// updates the estimated age of the cache's oldest keys.
type Goal struct {
	Need Amount
	// A key is evicted only if it has been unused for at least MinIdleMs at the time NowMs. The caller sets MinIdleMs
	// so that this shard does not evict newer keys while other shards still have older ones.
	NowMs, MinIdleMs uint64
}

// latestUse returns the cut-off time for eviction. A key must not be evicted if Table.lastUse returns a later time
// for it.
func (g Goal) latestUse() uint64 {
	if g.MinIdleMs == 0 {
		return math.MaxUint64
	}
	return g.NowMs - min(g.NowMs, g.MinIdleMs) + 1
}

// Sweep is a cursor that cycles through the keys of one cache in one shard, to find keys to evict. The zero value is
// ready for use.
//
// Redis samples random keys, but an engine can only read keys in order. Neighbouring keys, such as all keys with one
// prefix, are often equally hot. So even the oldest key of a range may be newer than most of the cache. A Sweep
// therefore keeps a sample of all keys that it has read, and evicts only keys that are old compared with that sample.
// In a steady state it reads about four keys for each key that it evicts.
type Sweep struct {
	next []byte // next is the key at which Choose resumes reading. If it is nil, Choose starts at the cache's first key.
	lap  uint64
	// sample is a random sample of the cache's keys. It is allocated at the first search for keys to evict, because a
	// cache that never fills needs no sample.
	sample *sample
	// warm is true once s.sample is large enough to represent the cache. This takes one full pass over the cache, or
	// for a large cache a fixed amount of reading (maxEffort).
	warm bool
	// effort measures how much the Sweep has read since it last found a key to evict.
	effort int
	cold   ColdKeys
}

// rank orders keys for eviction, least recently used first. Keys with no recorded use are ordered by their version,
// that is, by their last write.
type rank struct{ lastUse, version uint64 }

func (r rank) compare(other rank) int {
	return cmp.Or(cmp.Compare(r.lastUse, other.lastUse), cmp.Compare(r.version, other.version))
}

type candidate struct {
	Row
	hash uint64
	rank rank
}

// step holds the state of one search for keys to evict, which is one call of Sweep.Choose.
type step struct {
	sweep *Sweep
	table *Table
	goal  Goal
	// threshold separates the keys that are old enough to evict from the newer keys. It is computed from a sample of
	// the cache, and is valid only once enough keys have been sampled (Sweep.warm).
	threshold rank

	candidates      []candidate
	keys            []byte // the buffer that holds the candidates' keys
	cold            Amount
	rows, readBytes int
	stopped         bool // reading stopped before it had covered every key of the cache
}

// Choose returns keys to evict. It continues reading the cache where the last call stopped. It tries to free the
// amount goal.Need, but one call may return too few keys or none.
//
// Repeated calls are guaranteed to find a key after a bounded amount of reading. This assumes that some evictable key
// has been unused for goal.MinIdleMs.
func (s *Sweep) Choose(table *Table, rows Rows, goal Goal) ([]Row, error) {
	if s.sample == nil {
		s.sample = new(sample)
	}
	st := &step{sweep: s, table: table, goal: goal, threshold: s.sample.threshold(table, s.lap)}
	start := s.next
	if err := rows(start, nil, st.visit); err != nil {
		return nil, err
	}
	if !st.stopped {
		s.lap++
		s.next = nil
	}
	if !st.stopped && start != nil {
		if err := rows(nil, start, st.visit); err != nil {
			return nil, err
		}
	}
	if !s.warm && (s.lap > 0 || s.effort >= maxEffort) {
		s.warm = true
		st.threshold = s.sample.threshold(table, s.lap)
	}
	victims := st.takeVictims()
	if s.warm {
		s.cold = st.coldKeys(len(victims))
	}
	return victims, nil
}

func (st *step) visit(r Row) bool {
	s := st.sweep
	if st.rows == maxRows || st.readBytes >= maxReadBytes || (st.rows >= minRows && st.cold.Keys > 0 && st.cold.covers(st.goal.Need)) {
		s.next, st.stopped = bytes.Clone(r.Key), true
		return false
	}
	st.rows++
	st.readBytes += r.ReadBytes
	s.effort += 1 + r.ReadBytes/effortBytes
	if !r.Evictable {
		return true
	}
	st.keys = append(st.keys, r.Key...)
	r.Key = st.keys[len(st.keys)-len(r.Key):]
	c := candidate{Row: r, hash: murmur3.Sum64(r.Key)}
	c.rank = rank{st.table.lastUse(c.hash), r.Version}
	st.candidates = append(st.candidates, c)
	s.sample.observe(c.hash, r.Version, s.lap)
	if st.isCold(&c) {
		st.cold.add(&r)
	}
	return true
}

func (st *step) isCold(c *candidate) bool {
	return st.sweep.warm && c.rank.compare(st.threshold) <= 0 && st.isIdle(c)
}

func (st *step) isIdle(c *candidate) bool { return c.rank.lastUse <= st.goal.latestUse() }

// takeVictims sorts the candidates by age, and returns the oldest of them for eviction.
func (st *step) takeVictims() (victims []Row) {
	slices.SortFunc(st.candidates, func(a, b candidate) int { return a.rank.compare(b.rank) })
	var evenIfHot int
	switch {
	// If the whole cache was read, no older keys remain to be found. So allow any candidate to be evicted, oldest
	// first, even a recently used (hot) one.
	case !st.stopped:
		evenIfHot = len(st.candidates)
	case st.sweep.effort >= maxEffort:
		evenIfHot = max(1, len(st.candidates)/fallbackPart)
	}
	var freed Amount
	for i := range st.candidates {
		c := &st.candidates[i]
		if freed.covers(st.goal.Need) || !st.isIdle(c) || (i >= evenIfHot && !st.isCold(c)) {
			break
		}
		freed.add(&c.Row)
		victims = append(victims, c.Row)
		st.sweep.sample.forget(c.hash)
		st.sweep.effort = 0
	}
	return victims
}
