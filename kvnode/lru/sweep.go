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
	// One call of Choose reads at least minRows, so that it ranks all keys of a small cache. It stops at maxRows or
	// maxReadBytes, because other shards are waiting.
	minRows      = 256
	maxRows      = 4096
	maxReadBytes = 4 << 20
	// A key is cold if it is in the oldest 1/coldPart of its cache.
	coldPart = 4
	// The effort of a sweep is the number of rows that it has read, plus one for each effortBytes of their size. If
	// the effort reaches maxEffort without a key to evict, Choose evicts the oldest 1/fallbackPart of the rows that
	// it has just read, even if they are not cold.
	effortBytes  = 4 << 10
	maxEffort    = 4 * maxRows
	fallbackPart = 16
)

// Row is one key of a cache.
type Row struct {
	Key     []byte
	Version uint64
	// Bytes is what evicting the key frees, and ReadBytes is what it cost to read the key.
	Bytes     uint64
	ReadBytes int
	// Evictable is false for a key that must stay.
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
	return a.Keys >= MaxVictims || a.Keys >= need.Keys && a.Bytes >= need.Bytes
}

// Goal is what one call of Choose should evict. If Need is zero, the call only refreshes the sweep's ColdKeys.
type Goal struct {
	Need Amount
	// A key that has been idle for less than MinIdleMs at the time NowMs is not evicted, because other shards have
	// older keys.
	NowMs, MinIdleMs uint64
}

// latestUse returns the latest time of last use that a key may have and still be evicted, in the unit of
// Table.lastUse.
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
// prefix, are often equally hot. The oldest rows of one step may thus be among the newest of the cache. A sweep
// therefore keeps a sample of all keys that it passes, and evicts only rows that are old compared with that sample.
// In a steady state it reads about four rows for each evicted key.
type Sweep struct {
	next   []byte // the key at which the next step begins; nil means the first key
	lap    uint64
	sample *sample // allocated by the first step, because a cache that never fills needs no sample
	// warm says that the sample is usable: the sweep has passed all keys once, or has reached maxEffort.
	warm bool
	// effort counts the rows read since a key was last chosen for eviction, plus one for each effortBytes of their
	// size.
	effort int
	cold   ColdKeys
}

// rank orders keys by their last use. Keys whose last use is not in the Table are ordered by their last write.
type rank struct{ lastUse, version uint64 }

func (r rank) compare(other rank) int {
	return cmp.Or(cmp.Compare(r.lastUse, other.lastUse), cmp.Compare(r.version, other.version))
}

// candidate is an evictable row.
type candidate struct {
	Row
	hash uint64
	rank rank
}

// step is the state of one call of Choose.
type step struct {
	sweep *Sweep
	table *Table
	goal  Goal
	// threshold is the rank of the newest key that counts as cold. It is valid only once Sweep.warm is set.
	threshold rank

	candidates      []candidate
	keys            []byte // the buffer that holds the candidates' keys
	cold            Amount
	rows, readBytes int
	stopped         bool // the step ended before it had seen every key
}

// Choose reads the next rows, and returns the keys among them to evict. The returned keys free at most about what the
// goal needs, and there may be none. If any evictable key is idle enough, repeated calls find a key to evict after a
// bounded amount of reading.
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
	if st.rows == maxRows || st.readBytes >= maxReadBytes || st.rows >= minRows && st.cold.Keys > 0 && st.cold.covers(st.goal.Need) {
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
	case !st.stopped: // this step has seen every key, so the shard has no older keys
		evenIfHot = len(st.candidates)
	case st.sweep.effort >= maxEffort:
		evenIfHot = max(1, len(st.candidates)/fallbackPart)
	}
	var freed Amount
	for i := range st.candidates {
		c := &st.candidates[i]
		if freed.covers(st.goal.Need) || !st.isIdle(c) || i >= evenIfHot && !st.isCold(c) {
			break
		}
		freed.add(&c.Row)
		victims = append(victims, c.Row)
		st.sweep.sample.forget(c.hash)
		st.sweep.effort = 0
	}
	return victims
}
