package fsm

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/keys"
)

// attempt is a write of a session, sent once or more often.
type attempt struct {
	command command.Command
	sent    []*Proposal
}

// Clients retry increments in any order and with any delay, against a tiny session table that
// is sometimes reloaded. No write takes effect twice, a known retry returns the first result,
// and two machines that commit and restart at different times stay identical.
func TestSessionWriteTakesEffectOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limits := sessionLimits{
			outcomes: rapid.IntRange(1, 8).Draw(t, "outcomes"), bytes: rapid.SampledFrom([]int{40, 1 << 20}).Draw(t, "bytes"),
			clients: rapid.IntRange(1, 4).Draw(t, "clients"), retention: 40,
		}
		a, b := newHarness(t), newHarness(t)
		a.machine.sessions.limits, b.machine.sessions.limits = limits, limits
		clock := uint64(100)
		var all []*attempt
		next := map[uint64]uint64{}
		for i, n := 0, rapid.IntRange(1, 60).Draw(t, "steps"); i < n; i++ {
			clock += rapid.Uint64Range(0, 4).Draw(t, "passes")
			x := drawAttempt(t, &all, next, clock)
			a.now, b.now = clock, clock
			for _, h := range []*harness{a, b} {
				p := &Proposal{Command: x.command}
				h.entry = append(h.entry, p)
				x.sent = append(x.sent, p)
				h.endEntry()
			}
			for _, h := range []*harness{a, b} {
				if rapid.Bool().Draw(t, "commit") {
					h.commit()
				}
				if rapid.IntRange(0, 4).Draw(t, "restart") == 0 {
					h.commit()
					h.machine = NewMachine(7, 0, h.view, h.machine.State(), Configuration{})
					h.machine.sessions.limits = limits
				}
			}
		}
		a.commit()
		b.commit()
		if x, y := a.contents(), b.contents(); x != y {
			t.Fatalf("two replicas part:\n%s\n%s", x, y)
		}
		effects := 0
		for _, x := range all {
			effects += x.check(t)
		}
		n, err := a.machine.read([]byte("n"))
		if err != nil || (n != nil && string(n.Value) != fmt.Sprint(effects)) || (n == nil && effects > 0) {
			t.Fatalf("%d writes were acknowledged, and the counter is %+v, %v", effects, n, err)
		}
	})
}

// drawAttempt sends a new write or an old one again.
func drawAttempt(t *rapid.T, all *[]*attempt, next map[uint64]uint64, clock uint64) *attempt {
	if len(*all) > 0 && rapid.Bool().Draw(t, "again") {
		return rapid.SampledFrom(*all).Draw(t, "which")
	}
	client := rapid.Uint64Range(1, 3).Draw(t, "client")
	next[client]++
	sent := clock - rapid.Uint64Range(0, 30).Draw(t, "on its way for")
	acknowledged := next[client] - rapid.Uint64Range(0, next[client]).Draw(t, "unacknowledged")
	x := &attempt{command: command.Command{
		Kind: command.Increment, Key: []byte("n"), Number: 1, ReturnPrevious: rapid.Bool().Draw(t, "previous"),
		Session: command.Session{Client: client, Sequence: next[client], AnsweredBelow: acknowledged, FirstSent: sent},
	}}
	*all = append(*all, x)
	return x
}

// check looks at the answers, and says how often the write took effect. Each
// pair is one attempt, told by two machines.
func (x *attempt) check(t *rapid.T) (effects int) {
	var first string
	for i := 0; i < len(x.sent); i += 2 {
		out := x.sent[i].Outcome
		if other := describe(x.sent[i+1].Outcome); describe(out) != other {
			t.Fatalf("%+v: %s, and %s on another replica", x.command, describe(out), other)
		}
		switch {
		case out.Refusal == effect.SessionExpired:
		case first == "":
			first = describe(out)
		case first != describe(out):
			t.Fatalf("%+v: first %s, then %s", x.command, first, describe(out))
		}
	}
	if first == "" {
		return 0
	}
	return 1
}

// contents is all of the table, and all of the space.
func (h *harness) contents() string {
	if err := h.machine.Load(); err != nil {
		h.t.Fatal(err)
	}
	s := &h.machine.sessions
	return fmt.Sprint(h.machine.State(), s.floor, s.outcomes, s.bytes, len(s.clients), "\n", dump(h.t, h.view))
}

// A client that has acknowledged all its writes leaves only its latest record.
func TestAcknowledgedOutcomesAreDropped(t *testing.T) {
	m, b := emptyMachine(t)
	if err := m.Load(); err != nil {
		t.Fatal(err)
	}
	out := effect.Outcome{Applied: true, Version: 1<<48 | 5}
	for i := uint64(1); i <= 20_000; i++ {
		of := command.Session{Client: i % 3, Sequence: i, AnsweredBelow: i - rand.Uint64N(min(i, 10)), FirstSent: i}
		if of.Client == 0 {
			of.Client = 99
		}
		m.sessions.record(&command.Command{Kind: command.Put, Session: of}, &out, i, i)
		m.state.Time = i
		m.sessions.finishEntry(i)
		m.flushSessions(b)
	}
	s := &m.sessions
	if len(s.clients) != 3 || s.outcomes > 60 || len(s.slots)-s.head > 2048 || s.floor != 0 {
		t.Errorf("%d clients, %d outcomes, %d records, floor %d", len(s.clients), s.outcomes, len(s.slots)-s.head, s.floor)
	}
}

func TestOutcomesAreReadBack(t *testing.T) {
	h := txnHarness(t)
	g := generator{rand.New(rand.NewPCG(3, 4)), h}
	for range 2000 {
		c := g.command()
		out := h.applyAlone(c)
		if got := parseOutcome(appendOutcome(nil, &c, &out), &c); describe(got) != describe(out) {
			t.Fatalf("%+v: %s became %s", c, describe(out), describe(got))
		}
	}
}

func TestAnOutcomeIsReadBackForAnyReuseOfItsSequence(t *testing.T) {
	put := putProposal().Command
	batch := command.Command{Kind: command.Batch, Writes: []command.Command{put, put}}
	stored := appendOutcome(nil, &batch, &effect.Outcome{Applied: true, Writes: make([]effect.Outcome, 2)})
	for _, retry := range []command.Command{put, txnOf(nil, []command.Command{put}, nil)} {
		if got := parseOutcome(stored, &retry); len(got.Writes) != 2 {
			t.Errorf("kind %d: %s", retry.Kind, describe(got))
		}
	}
}

func TestALargeOutcomeIsNotStored(t *testing.T) {
	large := effect.Outcome{Previous: &keys.Record{Value: make([]byte, MaxOutcomeBytes)}}
	var e sessionEntry
	e.append(nil, appendOutcome(nil, &command.Command{Kind: command.Put}, &large))
	if e.to != e.from {
		t.Errorf("%d bytes were stored", e.to-e.from)
	}
}

// A record that is damaged is an error, and never more than it holds.
func FuzzSlots(f *testing.F) {
	at := newSlot(9, 7, 1)
	out := effect.Outcome{Applied: true, Version: 5}
	e := sessionEntry{client: 1, sequence: 2, firstSent: 3, acknowledged: 1, last: 3}
	at.data = e.append(at.data, appendOutcome(nil, &command.Command{Kind: command.Put}, &out))
	f.Add(at.data)
	f.Add([]byte{sessionFormat})
	f.Fuzz(func(t *testing.T, value []byte) {
		at, entries, err := parseSlot(keys.AppendSession(nil, 9), value)
		if err != nil {
			return
		}
		for _, e := range entries {
			if e.from > e.to || e.to > len(at.data) {
				t.Fatalf("an outcome from %d to %d of %d bytes", e.from, e.to, len(at.data))
			}
		}
	})
}
