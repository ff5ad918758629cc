package fsm

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// Expired is the result of a search for expired keys.
type Expired struct {
	// Each of the Commands removes up to MaxReap keys.
	Commands []command.Command
	// OldestMs is the expiry of the first key, or zero.
	OldestMs uint64
	// More says that further keys have expired.
	More bool
}

// dueAt is a place in the expiry index.
type dueAt struct {
	ms  uint64
	key []byte
}

func (p dueAt) indexKey() []byte { return keys.AppendExpiry(nil, p.ms, p.key) }

// lookAhead is the state of the search for other tenants' keys behind a backlog (R103). The index is in order of time, so
// a million expired keys of one namespace would otherwise delay the end of every lease in the shard. Passing an entry
// costs far less than removing its key. The search is only a hint, because the backlog's own search finds all keys too.
type lookAhead struct {
	from dueAt
	// filled counts, by the prefix of a namespace, the commands of this search in which it had most of the keys.
	filled map[string]int
}

// Due finds the keys that have expired by the given time, as far as they fit a number of commands. If some are left, one
// further command may have later keys of other namespaces. Call it only when all applied writes have been committed to the engine.
func (m *Machine) Due(now uint64, commands int) (Expired, error) {
	if err := m.Load(); err != nil || m.conf.End != nil {
		return Expired{}, err
	}
	if m.nextLapse() <= now {
		return Expired{Commands: []command.Command{{Kind: command.Tick}}}, nil
	}
	e := &m.expiry
	oldest := dueSearch{m: m, now: now, maxKeys: commands * MaxReap, bytesLeft: maxReapedBytes}
	if e.ahead != nil {
		oldest.bytesLeft += 2 * e.addedBytes // Otherwise removals would fall behind the writers of large values.
	}
	e.addedBytes = 0
	if err := oldest.run(dueAt{e.due, e.dueKey}); err != nil {
		return Expired{}, err
	}
	from := oldest.resumeAt()
	e.due, e.dueKey = from.ms, from.key
	found := Expired{Commands: oldest.commands(), OldestMs: oldest.first.ms, More: oldest.isFull}
	if !found.More {
		e.ahead = nil
		return found, nil
	}
	others, err := m.dueOfOthers(&oldest)
	found.Commands = append(found.Commands, others...)
	return found, err
}

// dueOfOthers continues the [lookAhead]. It passes the namespace that has most of the oldest keys, and those that have a backlog of their own.
func (m *Machine) dueOfOthers(oldest *dueSearch) ([]command.Command, error) {
	if m.expiry.ahead == nil {
		m.expiry.ahead = &lookAhead{filled: map[string]int{}}
	}
	a, foremost := m.expiry.ahead, oldest.busiestNamespace()
	if bytes.Compare(a.from.indexKey(), oldest.end.indexKey()) < 0 {
		a.from = oldest.end
	}
	s := dueSearch{m: m, now: oldest.now, maxKeys: MaxReap, bytesLeft: maxReapedBytes, passes: func(namespace []byte) bool {
		return string(namespace) == foremost || a.filled[string(namespace)] >= maxCommandsAhead
	}}
	if err := s.run(a.from); err != nil {
		return nil, err
	}
	a.from = s.resumeAt()
	switch {
	case s.isFull:
		a.filled[s.busiestNamespace()]++
	case s.end.ms > s.now: // Entries may yet be added at any time from now on.
		clear(a.filled)
		if len(s.reaps) == 0 {
			a.from = dueAt{ms: s.now}
		}
	}
	return s.commands(), nil
}

// dueSearch is one walk through the expiry index, up to the time "now".
type dueSearch struct {
	m                  *Machine
	now                uint64
	maxKeys, bytesLeft int
	// passes, unless nil, selects the namespaces whose keys are left out.
	passes func(namespace []byte) bool
	passed int

	reaps []command.Command
	// first is the place of reaps[0], and end that of the first entry which the walk has not handled.
	first, end dueAt
	// isFull says that the key at "end" has expired, and did not fit.
	isFull bool
}

var errNotDue = errors.New("the search has reached the future")

// run does not go on to the next live entry, because each renewal of a TTL leaves a deleted one in the future.
func (s *dueSearch) run(from dueAt) error {
	_, upper := keys.Expiry.Bounds()
	it, err := s.m.Iterate(from.indexKey(), upper)
	if err != nil {
		return err
	}
	defer it.Close()
	s.end = dueAt{ms: NoneDue}
	it.OnProgress(func(at []byte) error {
		if ms := keys.TimeOfExpiry(at); ms > s.now {
			s.end.ms = ms
			return errNotDue
		}
		return s.m.pauses.ifDue()
	})
	for it.First(); it.Valid(); {
		if more, err := s.step(it); err != nil || !more {
			return err
		}
	}
	if err := it.Err(); !errors.Is(err, errNotDue) {
		return err
	}
	return nil
}

// step handles the iterator's entry and moves on, or else sets s.end.
func (s *dueSearch) step(it engine.Iterator) (more bool, err error) {
	ms, key, version, err := keys.ParseExpiry(it.Key(), it.Value())
	switch {
	case err != nil:
		return false, err
	case ms > s.now:
		s.end = dueAt{ms: ms}
		return false, nil
	case s.passed == maxPassedEntries:
		s.end = dueAt{ms, bytes.Clone(key)}
		return false, nil
	case s.passes != nil && s.passes(namespaceOf(key)):
		s.pass(it, dueAt{ms, key})
		return true, nil
	case len(s.reaps) == s.maxKeys, s.bytesLeft <= 0:
		s.end, s.isFull = dueAt{ms, bytes.Clone(key)}, true
		return false, nil
	case !s.m.skipsFrozen(key, ms) && !s.m.skipsLocked(key, ms):
		s.reaps = append(s.reaps, Reap(key, version))
		if len(s.reaps) == 1 {
			s.first = dueAt{ms, bytes.Clone(key)}
		}
		err = s.weigh(key)
	}
	it.Next()
	return true, err
}

// pass leaves an entry out. Now and then it jumps over all keys that the namespace has for the same millisecond.
func (s *dueSearch) pass(it engine.Iterator, at dueAt) {
	s.passed++
	if s.passed%passedPerSeek == 0 {
		namespace, _, _ := keyspace.NamespaceOf(at.key)
		for _, r := range namespace.Ranges() {
			if !r.Contains(at.key) {
				continue
			}
			if at.key = r.End; len(r.End) == 0 {
				at.ms++
			}
			it.SeekGE(at.indexKey())
			return
		}
	}
	it.Next()
}

// weigh reads a key's record, as its Reap will. Here the shard's writes wait for that only on the leader, and for one value at most.
func (s *dueSearch) weigh(key []byte) (err error) {
	s.bytesLeft -= len(key)
	unread := s.m.view.GetMany([][]byte{keys.AppendData(nil, key)}, func(_ int, value []byte, ok bool) {
		if !ok {
			return
		}
		var r keys.Record
		r, err = keys.ParseRecord(value)
		s.bytesLeft -= reapedBytes(&r)
	})
	return cmp.Or(unread, err)
}

// reapedBytes estimates the work of a record's Reap. That reads the record, and may remove any of a collection's elements.
func reapedBytes(r *keys.Record) int {
	if !hadNodes(r) || r.Due() == r.Expiry {
		return len(r.Value)
	}
	elements, _ := collection.Len(r.Type, r.Value) // The Reap reports a malformed head.
	return int(min(elements*reapedElementBytes, maxReapedBytes))
}

// resumeAt returns where the next search begins. It must find the same keys again, in case their commands are never applied.
func (s *dueSearch) resumeAt() dueAt {
	if len(s.reaps) > 0 {
		return s.first
	}
	return s.end
}

func (s *dueSearch) commands() (all []command.Command) {
	for batch := range slices.Chunk(s.reaps, MaxReap) {
		all = append(all, command.Command{Kind: command.Batch, Writes: batch})
	}
	return all
}

// busiestNamespace returns the prefix of the namespace that has over half of the keys found, or else of any of them.
func (s *dueSearch) busiestNamespace() string {
	var leading []byte
	lead := 0
	for i := range s.reaps {
		switch namespace := namespaceOf(s.reaps[i].Key); {
		case lead == 0:
			leading, lead = namespace, 1
		case bytes.Equal(namespace, leading):
			lead++
		default:
			lead--
		}
	}
	return string(leading)
}

// namespaceOf returns the prefix of a key's namespace. That is empty for the root, and for a malformed key.
func namespaceOf(key []byte) []byte {
	prefix, _, _ := keyspace.CutNamespace(key)
	return prefix
}
