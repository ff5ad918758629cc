package sim

import (
	"strings"
	"testing"
)

// ledger builds the changes of the keys "a" and "b", and the steps that clients saw, by hand.
type ledger struct {
	changes map[string][]*effect
	steps   []*step
}

// step adds a step. An access is "a=1", "a=" for a deletion, "a?1", or "a?" if it finds nothing.
// Its writes enter the history at once.
func (l *ledger) step(began, ended Time, accesses ...string) {
	s := &step{name: strings.Join(accesses, " "), began: began * millisecond, ended: ended * millisecond}
	for _, a := range accesses {
		key, value := a[:1], a[2:]
		if a[1] == '?' {
			s.reads = append(s.reads, keyRead{key: key, value: value})
			continue
		}
		s.writes = append(s.writes, keyWrite{key: key, value: value})
		l.change(key, value)
	}
	l.steps = append(l.steps, s)
}

func (l *ledger) change(key, value string) {
	l.changes[key] = append(l.changes[key], &effect{key: key, value: value, deleted: value == ""})
}

func (l *ledger) expireAt(key string, at Time) { l.changes[key][0].expiry = clockAt(at * millisecond) }

func TestTheSerialOrderFindsAnomalies(t *testing.T) {
	for _, c := range []struct {
		what, want string
		build      func(l *ledger)
	}{
		{"a read that overlaps a transaction shows all of it or none", "", func(l *ledger) {
			l.step(1, 9, "a=1", "b=1")
			l.step(2, 3, "a?", "b?")
			l.step(4, 5, "a?1", "b?1")
		}},
		{"half of a transaction", "no serial order", func(l *ledger) {
			l.step(1, 9, "a=1", "b=1")
			l.step(2, 3, "a?1", "b?")
		}},
		{"two reads that show it in halves, one after the other", "no serial order", func(l *ledger) {
			l.step(1, 9, "a=1", "b=1")
			l.step(2, 3, "a?1")
			l.step(4, 5, "b?")
		}},
		{"write skew", "no serial order", func(l *ledger) {
			l.step(1, 9, "a?", "b=1")
			l.step(1, 9, "b?", "a=1")
		}},
		{"a lost update", "no serial order", func(l *ledger) {
			l.step(1, 2, "a=1")
			l.step(3, 9, "a?1", "a=2")
			l.step(3, 9, "a?1", "a=3")
		}},
		{"a serial order against real time", "no serial order", func(l *ledger) {
			l.step(1, 2, "a=1")
			l.step(3, 4, "a=2")
			l.step(5, 6, "a?1")
		}},
		{"a write that is missing", "is missing", func(l *ledger) {
			l.step(1, 2, "a=1", "b=1")
			delete(l.changes, "b")
		}},
		{"a write that took effect twice", "twice", func(l *ledger) {
			l.step(1, 2, "a=1")
			l.change("a", "1")
		}},
		{"a deletion without a request", "without a request", func(l *ledger) {
			l.step(1, 2, "a=1")
			l.change("a", "")
		}},
		{"an absence that fits the second of two", "", func(l *ledger) {
			l.step(1, 9, "a=1")
			l.step(1, 9, "a?1", "a=", "b=1")
			l.step(1, 9, "a?", "b?1")
		}},
		{"an absence that fits neither", "too early or too late", func(l *ledger) {
			l.step(1, 9, "a=1", "b=1")
			l.step(1, 9, "a?1", "a=", "b=2")
			l.step(1, 9, "a?", "b?1")
		}},
		{"a record that has expired", "", func(l *ledger) {
			l.step(1, 2, "a=1")
			l.expireAt("a", 5)
			l.step(3, 4, "a?1")
			l.step(6, 7, "a?")
		}},
		{"a record that expires early", "did not find", func(l *ledger) {
			l.step(1, 2, "a=1")
			l.expireAt("a", 5)
			l.step(3, 4, "a?")
		}},
		{"a transaction that relies on a record after it was seen to expire", "no serial order", func(l *ledger) {
			l.step(1, 2, "a=1")
			l.expireAt("a", 5)
			l.step(3, 9, "a?1", "b=1")
			l.step(6, 7, "a?", "b?")
		}},
	} {
		t.Run(c.what, func(t *testing.T) {
			w, l := &World{now: second}, &ledger{changes: map[string][]*effect{}}
			c.build(l)
			w.checkSerialOrder(l.steps, []string{"a", "b"}, func(key string) []*effect { return l.changes[key] }, func(*effect) bool { return false })
			if (c.want == "" && w.failure != "") || !strings.Contains(w.failure, c.want) {
				t.Fatalf("found %q, want %q", w.failure, c.want)
			}
		})
	}
}
