package etcd

import (
	"errors"
	"slices"
)

// Skip is a step of the revision from From to To, without a change (E10). A revision between the two has never existed
// in this history, so a client that names one has it from a history that was lost.
type Skip struct{ From, To int64 }

// Skips is the record of an etcd's skips, in order. It lies beside the head, which must stay readable for the release
// into which a backup is restored.
type Skips []Skip

// Lacks reports whether a revision was skipped.
func (s Skips) Lacks(revision int64) bool {
	return slices.ContainsFunc(s, func(k Skip) bool { return k.From < revision && revision < k.To })
}

// FirstStart returns the first revision from "start" on at which a watch can start. One that starts just after a skip's
// From has seen nothing that this history lacks.
func (s Skips) FirstStart(start int64) int64 {
	for _, k := range s {
		if k.From+1 < start && start < k.To {
			return k.To
		}
	}
	return start
}

// LastChange returns the highest revision up to the given one that no skip has passed or reached.
func (s Skips) LastChange(revision int64) int64 {
	for _, k := range slices.Backward(s) {
		if k.From < revision && revision <= k.To {
			revision = k.From
		}
	}
	return revision
}

// with adds a skip, and drops those that no reader can meet any more. For room it joins the two oldest, which costs
// only the readers of the revisions between them a compaction.
func (s Skips) with(next Skip, horizon int64) Skips {
	s = slices.DeleteFunc(s, func(k Skip) bool { return k.To <= horizon })
	if len(s) == maxSkips {
		s[1].From = s[0].From
		s = s[1:]
	}
	return append(s, next)
}

// Encode returns the value of the record.
func (s Skips) Encode() []byte {
	e := newEncoder(1 + 14*len(s))
	e.count(len(s))
	for _, k := range s {
		e.uint(uint64(k.From))
		e.uint(uint64(k.To))
	}
	return e
}

// DecodeSkips is the inverse of [Skips.Encode].
func DecodeSkips(b []byte) (Skips, error) {
	d := newDecoder(b)
	s := make(Skips, d.count(maxSkips))
	for i := range s {
		s[i] = Skip{d.revision(), d.revision()}
		d.require(s[i].From < s[i].To)
	}
	return s, d.finish("the skipped revisions")
}

// skipIfDue leaves behind the revisions that clients may have seen before a cold start. Unlike a jump it keeps the history
// and the timers, because most cold starts lose nothing. It needs a head with the right stamp.
func (m *machine) skipIfDue() error {
	h, coldStart := &m.head, m.records.ColdStart()
	if !m.skipIsDue() {
		return nil
	}
	skips, err := m.skips()
	if errors.Is(err, ErrDamaged) {
		return m.jump(h.Revision)
	}
	if err != nil {
		return err
	}
	next := Skip{h.Revision, revisionAt(m.nowMs)}
	if next.To <= next.From || h.Ahead {
		// The version differs at each cold start, so two returns to one copy go different distances.
		byDistance := next.From + skipDistance + int64(coldStart%skipDistance)
		next.To, h.Ahead = max(next.To, byDistance), byDistance > next.To
	}
	h.Revision = next.To
	h.Jumps++
	return m.records.Put(m.prefix.Skips(), skips.with(next, h.Horizon).Encode())
}

func (m *machine) skipIsDue() bool {
	return m.head.Stamp.Version <= m.records.ColdStart() && !m.records.ReadOnly()
}

// hasLost reports whether the sender of a command has reported a revision that this history lacks.
func (m *machine) hasLost(seen Seen) (bool, error) {
	if seen.Version == 0 || seen.Version > m.records.ColdStart() {
		return seen.IsLost(&m.head, nil), nil
	}
	skips, err := m.skips()
	if errors.Is(err, ErrDamaged) {
		return true, nil
	}
	return seen.IsLost(&m.head, skips), err
}

func (m *machine) skips() (Skips, error) {
	r, found, err := m.records.Get(m.prefix.Skips())
	if err != nil || !found {
		return nil, err
	}
	return DecodeSkips(r.Value)
}
