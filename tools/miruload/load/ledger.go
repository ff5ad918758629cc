package load

import (
	"fmt"
	"sync"

	"github.com/miruvor/miruvor/tools/miruload/result"
)

// A ledger detects stale or wrong reads. It tracks the outcome of the writes to each key, and checks every read
// against them.
//
// Writes to one key run one at a time, so their order is known. The rules are:
//   - Once write n has been acknowledged or read, every new read must return write n or a later write.
//   - As an exception, a write with an unknown outcome may take effect at any later time. It may do so only once,
//     unless it was sent several times.
//   - A refused write must never be seen.
type ledger struct {
	run    uint64
	size   int // the size of each value
	shards [256]struct {
		sync.Mutex
		pages map[uint64]*keyState
	}

	mu    sync.Mutex
	found result.Verify
}

const maxExamples = 10

func newLedger(run uint64, size int) *ledger {
	l := &ledger{run: run, size: size}
	for i := range l.shards {
		l.shards[i].pages = map[uint64]*keyState{}
	}
	return l
}

func (l *ledger) keyState(index uint64) *keyState {
	s := &l.shards[index%uint64(len(l.shards))]
	s.Lock()
	defer s.Unlock()
	p := s.pages[index]
	if p == nil {
		p = &keyState{writing: make(chan struct{}, 1)}
		s.pages[index] = p
	}
	return p
}

// beginWrite waits until the key's previous write has ended, and returns a stamp that identifies the new write. The
// caller must generate the value with stamp.value, write it, and then call endWrite.
func (l *ledger) beginWrite(index uint64) stamp {
	p := l.keyState(index)
	p.writing <- struct{}{}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last++
	p.began = p.ends
	return stamp{l.run, index, p.last}
}

// outcome says how a write has ended.
type outcome int

const (
	acknowledged outcome = iota
	refused
	unknown
	repeated // the write was acknowledged, but earlier attempts had an unknown outcome
)

func (l *ledger) endWrite(s stamp, o outcome) {
	p := l.keyState(s.index)
	defer func() { <-p.writing }()
	p.mu.Lock()
	defer p.mu.Unlock()
	switch o {
	case acknowledged:
		p.floor = max(p.floor, s.sequence)
		p.observe(s.sequence, p.began)
	case repeated:
		p.floor = max(p.floor, s.sequence)
		p.mayBeLate(s.sequence, true)
	case unknown:
		p.mayBeLate(s.sequence, false)
		l.count(func(v *result.Verify) { v.Unknown++ })
	case refused:
		if p.refused == nil {
			p.refused = map[uint64]bool{}
		}
		p.refused[s.sequence] = true
		if p.seen == s.sequence {
			l.wrong("key %d: write %d was refused, and a read had seen it", s.index, s.sequence)
		}
	}
}

// beginRead must be called before a read is sent. It notes which writes of the key have already taken effect, so that
// endRead can recognise a stale value.
func (l *ledger) beginRead(index uint64) readStart {
	p := l.keyState(index)
	p.mu.Lock()
	defer p.mu.Unlock()
	return readStart{p.floor, p.ends}
}

// endRead checks the result of a read against the key's writes. It records the read as wrong if, for example, the
// value is stale, missing or corrupt.
func (l *ledger) endRead(index uint64, before readStart, value []byte, found bool) {
	floor := before.floor
	l.count(func(v *result.Verify) { v.Reads++ })
	if !found {
		if floor > 0 {
			l.wrong("key %d: not found, though write %d was acknowledged or seen before", index, floor)
		}
		return
	}
	s, ok := stampOf(value, l.size)
	switch {
	case !ok && floor > 0:
		l.wrong("key %d: %d bytes that no client wrote", index, len(value))
	case !ok || (s.run != l.run && floor == 0):
		l.count(func(v *result.Verify) { v.Unverified++ })
	case s.run != l.run:
		l.wrong("key %d: the value of an earlier run, though write %d was acknowledged or seen before", index, floor)
	case s.index != index:
		l.wrong("key %d: the value of key %d", index, s.index)
	default:
		l.judge(l.keyState(index), s, before)
	}
}

func (l *ledger) judge(p *keyState, s stamp, before readStart) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.late[s.sequence]
	switch {
	case w != nil && w.replaced != 0 && w.replaced <= before.ends:
		l.wrong("key %d: saw write %d again, though %d had replaced it", s.index, s.sequence, w.by)
	case p.refused[s.sequence]:
		l.wrong("key %d: saw write %d, which was refused", s.index, s.sequence)
	case s.sequence > p.last:
		l.wrong("key %d: saw write %d, of %d that began", s.index, s.sequence, p.last)
	case w == nil && s.sequence < before.floor:
		l.wrong("key %d: saw write %d, though %d was acknowledged or seen before", s.index, s.sequence, before.floor)
	default:
		p.seen = max(p.seen, s.sequence)
		p.floor = max(p.floor, s.sequence)
		p.observe(s.sequence, before.ends)
	}
}

func (l *ledger) wrong(format string, args ...any) {
	l.count(func(v *result.Verify) {
		v.Wrong++
		if len(v.Examples) < maxExamples {
			v.Examples = append(v.Examples, fmt.Sprintf(format, args...))
		}
	})
}

func (l *ledger) count(how func(*result.Verify)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	how(&l.found)
}

// verdict returns the results of the verification so far.
func (l *ledger) verdict() *result.Verify {
	l.mu.Lock()
	defer l.mu.Unlock()
	v := l.found
	return &v
}
