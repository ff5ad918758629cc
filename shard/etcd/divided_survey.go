package etcd

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"slices"
)

// survey finds the outcome of a divided Txn without changing a key (E22). Each step runs the Txn from its start. It takes the
// comparisons and ranges that earlier steps have finished from their tallies, and goes on with the next.
type survey struct {
	progress
	// used counts the tallies that this step has passed.
	used int
	// began is set once this step reads on.
	began bool
	// cleared has the ranges that the operations so far have deleted. Their stored keys are not among the changes.
	cleared writeSet
}

// tally is the result of a comparison, or of the deletion of a range.
type tally struct {
	// Keys counts the existing keys. KeyBytes is their length, for a deletion.
	Keys, KeyBytes int
	// Work is what reading them has counted towards maxWork.
	Work int
	// Failed says that a key does not satisfy the comparison.
	Failed bool
}

func (t *tally) holds(c *Compare) bool {
	if t.Keys == 0 {
		return c.HoldsIfEmpty()
	}
	return !t.Failed
}

// survey takes the next step for a Txn. The step that finds the outcome also begins the writes.
func (m *machine) survey(t *Txn) (Outcome, error) {
	s, err := m.openSurvey(t)
	if err != nil {
		return Outcome{}, err
	}
	m.work = 0
	x := transaction{revision: m.nextRevision(), survey: s}
	err = x.run(t)
	switch _, refused := refusalOf(err); {
	case err == nil:
		return m.beginTxnWrites(&x)
	case errors.Is(err, Unfinished):
		return Outcome{}, cmp.Or(m.suspend(&s.progress), err)
	case refused && m.head.Divided:
		return Outcome{}, cmp.Or(m.endDivided(&s.progress), err)
	}
	return Outcome{}, err
}

// openSurvey lets equal Txns share a survey. The one whose step finishes it runs, and the other then begins anew.
func (m *machine) openSurvey(t *Txn) (*survey, error) {
	if !m.head.Divided {
		p, err := m.beginDivided(surveying)
		p.Digest = t.digest()
		return &survey{progress: p}, err
	}
	p, err := m.progress()
	if err == nil && (p.Phase != surveying || p.Digest != t.digest()) {
		err = Busy
	}
	return &survey{progress: p}, err
}

func (t *Txn) digest() [sha256.Size]byte {
	e := newEncoder(maxFieldBytes + t.sizeBound())
	e.txn(t)
	return sha256.Sum256(e)
}

// tallyOf returns the next tally, or [Unfinished] at the end of the step. "read" adds the keys of a span to a tally, and
// returns the key at which it has stopped.
func (s *survey) tallyOf(m *machine, span Span, read func(Span, *tally) (next []byte, err error)) (tally, error) {
	last := len(s.Tallies) - 1
	if s.used < last || (s.used == last && s.From == nil) {
		s.used++
		return s.Tallies[s.used-1], m.spend(s.Tallies[s.used-1].Work)
	}
	if s.began && m.stepIsOver() {
		return tally{}, Unfinished
	}
	if s.From == nil {
		s.Tallies = append(s.Tallies, tally{})
	} else {
		span.Key = s.From
	}
	t, before := &s.Tallies[s.used], m.work
	err := m.spend(t.Work)
	if err != nil {
		return tally{}, err
	}
	if !s.began {
		s.began = true
		m.beginStep()
	}
	s.From, err = read(span, t)
	t.Work = m.work - before
	if err == nil && s.From != nil {
		err = Unfinished
	}
	s.used++
	return *t, err
}

func (x *transaction) surveyCompare(c *Compare) (bool, error) {
	t, err := x.survey.tallyOf(x.m, c.Span, func(rest Span, t *tally) ([]byte, error) {
		if !c.IsPoint() {
			return x.compareRange(c, rest, t)
		}
		held, err := x.compareKey(c)
		t.Keys, t.Failed = 1, !held
		return nil, err
	})
	return t.holds(c), err
}

// surveyDelete counts the keys of a range as the earlier operations have left them. It does not subtract the stored ones
// from their leases, so a later put finds a lease full that the deletion has just made room in.
func (x *transaction) surveyDelete(s Span) error {
	t, err := x.survey.tallyOf(x.m, s, func(rest Span, t *tally) ([]byte, error) {
		return x.m.visitKeys(rest, func(key []byte, _ *Entry) (bool, error) {
			if x.own(key) == nil && !x.survey.cleared.isDeleted(key) {
				t.Keys, t.KeyBytes = t.Keys+1, t.KeyBytes+len(key)
			}
			return true, x.checkDeleted(t.Keys, t.KeyBytes)
		})
	})
	if err != nil {
		return err
	}
	x.deleted, x.deletedBytes = x.deleted+t.Keys, x.deletedBytes+t.KeyBytes
	for _, key := range x.puts {
		if own := x.own(key); s.Contains(key) && own.Exists() {
			if err := x.delete(key, new(own.Entry)); err != nil {
				return err
			}
		}
	}
	if s.isOpen() {
		s.End = beyondAllKeys
	}
	x.survey.cleared.addDelete(s)
	return x.m.spend(visitWork * len(x.puts))
}

var beyondAllKeys = slices.Clip(bytes.Repeat([]byte{0xff}, MaxKey+1))

// present is like [revision.latest], and also knows the ranges that a survey has deleted.
func (x *transaction) present(key []byte) (Entry, *Change, error) {
	e, own, err := x.latest(key)
	if own == nil && x.survey != nil && x.survey.cleared.isDeleted(key) {
		e = Entry{At: e.At}
	}
	return e, own, err
}
