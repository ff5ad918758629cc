package upkeep

import (
	"testing"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// interruptible is a leader that applies one write in each tick, and whose last interruption was a minute ago.
type interruptible struct {
	*fakeReplica
	nowMs             uint64
	state             fsm.State
	stalled, isolated bool
}

func newInterruptible() *interruptible {
	u, fakes := newRunner(1, 0)
	s := &interruptible{fakeReplica: fakes[0]}
	u.config.Elapsed = func() uint64 { return s.nowMs }
	u.config.HasRouters = func() bool { return !s.isolated }
	s.run(60_000)
	return s
}

func (s *interruptible) run(ms uint64) {
	for end := s.nowMs + ms; s.nowMs < end; {
		s.nowMs += 50
		s.lastIndex++
		s.Tick()
		s.runner.checkReach()
		if !s.stalled {
			s.applied, s.version, s.state.Applied.Term = s.lastIndex, s.lastIndex, s.term
			s.NoteApplied(&s.state)
		}
	}
}

func (s *interruptible) runWith(trouble *bool, ms uint64) {
	*trouble = true
	s.run(ms)
	*trouble = false
}

func TestALeaderKnowsWhenRenewalsCouldLastNotGetThrough(t *testing.T) {
	for name, c := range map[string]struct {
		act        func(*interruptible)
		interrupts bool
	}{
		"a brief stall":      {func(s *interruptible) { s.runWith(&s.stalled, 500) }, false},
		"a brief pause":      {func(s *interruptible) { s.nowMs += 500 }, false},
		"a stall":            {func(s *interruptible) { s.runWith(&s.stalled, 8000) }, true},
		"a pause":            {func(s *interruptible) { s.nowMs += 8000 }, true},
		"a jump of the time": {func(s *interruptible) { s.jumpedMs += 8000 }, true},
		"no router":          {func(s *interruptible) { s.runWith(&s.isolated, 8000); s.run(8000) }, true},
		"a new term":         {func(s *interruptible) { s.term++ }, true},
		"a new mode":         {func(s *interruptible) { s.state.Mode.Kind = command.ReadOnly }, true},
		"a new gate":         {func(s *interruptible) { s.state.Gates = "gate" }, true},
		"a refused renewal":  {func(s *interruptible) { s.NoteRefusedRenewal() }, true},
	} {
		s := newInterruptible()
		before := s.version
		c.act(s)
		s.run(3000)
		last := s.interruptions.last()
		isRecent := 2800 <= last.AgoMs && last.AgoMs <= 3000 && before <= last.Version && last.Version < s.version
		if isRecent != c.interrupts || (!isRecent && last.AgoMs < 60_000) {
			t.Errorf("3 s after %s at version %d, the last interruption is %+v", name, before, last)
		}
	}
}

func TestAnInterruptionThatLastsCoversAllLeases(t *testing.T) {
	for name, act := range map[string]func(*interruptible){
		"a stall":    func(s *interruptible) { s.runWith(&s.stalled, 2000) },
		"a new term": func(s *interruptible) { s.term++ },
	} {
		s := newInterruptible()
		act(s)
		if last := s.interruptions.last(); last.AgoMs != 0 || last.Version < s.lastIndex {
			t.Errorf("during %s, the last interruption is %+v", name, last)
		}
	}
}

func TestNoLeaseIsReapedWhileNoRenewalGetsThrough(t *testing.T) {
	s := newInterruptible()
	holds := s.tasks[expiring].(*expiry).holdsLeases
	s.NoteRefusedRenewal()
	if !holds() {
		t.Error("the leader reaps leases just after it has refused a renewal")
	}
	s.run(2000)
	if holds() {
		t.Error("the leader reaps no leases any more")
	}
	s.isolated = true
	if !holds() {
		t.Error("the leader reaps leases without a router")
	}
}
