package transact

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/shard/partition"
)

// lines orders a router's transactions at the hashes where some of them have met a lock (X66). It is safe for
// concurrent use, and affects only progress.
//
// A transaction has its turn when no older one in any of its lines is in its way. All lines have the same order, and a
// waiting transaction holds no lock, so the oldest can always go on.
type lines struct {
	// longestTurn is how long a turn keeps others waiting. A transaction may be stuck at a shard that they do not need.
	longestTurn time.Duration
	count       atomic.Int32 // the size of byHash

	mu      sync.Mutex
	byHash  map[partition.Hash]*line
	tickets uint64
	sweptAt time.Time
}

type line struct {
	hash    partition.Hash
	members []member // the oldest comes first
	// neededAt is when a transaction last met a lock at the hash, or found another one in the line.
	neededAt time.Time
	// attracts is set if the transactions that write the hash may move their homes there (X67).
	attracts bool
}

type member struct {
	*place
	use use
}

// use says what an attempt does with the keys of a hash. If it has several uses, the highest counts.
type use uint8

const (
	reads use = iota
	writesAtHome
	writesLocked
)

func (u use) goesWith(other use) bool { return u == other && u != writesLocked }

// need is one use of a key by an attempt.
type need struct {
	hash partition.Hash
	use  use
}

// place is one transaction's position in all of its lines. Other transactions only read it, except for "waits".
type place struct {
	beganUs, ticket uint64
	wake            func()
	lines           []*line
	waits           atomic.Bool
	turnAt          time.Time // zero until the transaction has taken its turn
}

func (p *place) compare(other *place) int {
	return cmp.Or(cmp.Compare(p.beganUs, other.beganUs), cmp.Compare(p.ticket, other.ticket))
}

func (ls *lines) isEmpty() bool { return ls.count.Load() == 0 }

// open gives a hash a line, unless there are too many.
func (ls *lines) open(hash partition.Hash, attracts bool, now time.Time) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l := ls.byHash[hash]
	if l == nil {
		if len(ls.byHash) >= maxLines {
			return
		}
		l = &line{hash: hash}
		ls.byHash[hash] = l
		ls.count.Add(1)
	}
	l.neededAt, l.attracts = now, attracts
}

func (ls *lines) sweep(now time.Time) {
	if now.Sub(ls.sweptAt).Abs() < lineLingers {
		return
	}
	ls.sweptAt = now
	maps.DeleteFunc(ls.byHash, func(_ partition.Hash, l *line) bool { return len(l.members) == 0 && now.Sub(l.neededAt) >= lineLingers })
	ls.count.Store(int32(len(ls.byHash)))
}

// busiest returns the written hash with the longest line among those that attract homes.
func (ls *lines) busiest(needs []need, now time.Time) (_ partition.Hash, found bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.sweep(now)
	var best *line
	for _, n := range needs {
		l := ls.byHash[n.hash]
		if l == nil || !l.attracts || n.use == reads {
			continue
		}
		if best == nil || cmp.Or(cmp.Compare(len(l.members), len(best.members)), cmp.Compare(best.hash, l.hash)) > 0 {
			best = l
		}
	}
	if best == nil {
		return 0, false
	}
	return best.hash, true
}

// enter puts a transaction into the lines of its hashes, in place of those that it was in. It returns the line in which
// the transaction must wait, or nil if it has its turn. The caller must call the returned functions.
func (ls *lines) enter(p *place, needs []need, now time.Time) (waitsIn *line, wake []func()) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	former := p.remove()
	if p.ticket == 0 {
		ls.tickets++
		p.ticket = ls.tickets
	}
	for _, n := range needs {
		if l := ls.byHash[n.hash]; l != nil {
			l.add(p, n.use, now)
		}
	}
	if waitsIn = ls.blocking(p, now); waitsIn == nil {
		p.turnAt = now
	}
	wake = ls.advance(former, now)
	p.waits.Store(waitsIn != nil)
	return waitsIn, wake
}

// leave takes a transaction out of its lines. The caller must call the returned functions.
func (ls *lines) leave(p *place, now time.Time) (wake []func()) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return ls.advance(p.remove(), now)
}

func (l *line) find(p *place) (at int, found bool) {
	return slices.BinarySearchFunc(l.members, p, member.compare)
}

func (l *line) add(p *place, u use, now time.Time) {
	at, found := l.find(p)
	if found {
		l.members[at].use = max(l.members[at].use, u)
		return
	}
	if len(l.members) > 0 {
		l.neededAt = now
	}
	l.members = slices.Insert(l.members, at, member{p, u})
	p.lines = append(p.lines, l)
}

func (p *place) remove() (former []*line) {
	for _, l := range p.lines {
		at, _ := l.find(p)
		l.members = slices.Delete(l.members, at, at+1)
	}
	former, p.lines, p.turnAt = p.lines, nil, time.Time{}
	p.waits.Store(false)
	return former
}

// blocking returns a line in which an older transaction is in the way, or nil.
func (ls *lines) blocking(p *place, now time.Time) *line {
	for _, l := range p.lines {
		at, _ := l.find(p)
		for _, older := range l.members[:at] {
			if !older.use.goesWith(l.members[at].use) && (older.turnAt.IsZero() || now.Sub(older.turnAt) < ls.longestTurn) {
				return l
			}
		}
	}
	return nil
}

// advance ends the wait of the transactions in the given lines whose turn has come.
func (ls *lines) advance(changed []*line, now time.Time) (wake []func()) {
	for _, l := range changed {
		for _, m := range l.members {
			if m.waits.Load() && ls.blocking(m.place, now) == nil {
				m.waits.Store(false)
				wake = append(wake, m.wake)
			}
			if m.use == writesLocked && m.turnAt.IsZero() {
				break // All later members wait for this one.
			}
		}
	}
	return wake
}
