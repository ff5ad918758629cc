package dispatch

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

// groupScene has transactions whose steps are sent and not answered.
type groupScene struct {
	*testing.T
	groups  *txnGroups
	flushes atomic.Int32
	sent    []groupID
}

func newGroupScene(t *testing.T, maxDelay time.Duration, sent int) *groupScene {
	s := &groupScene{T: t}
	s.groups = newTxnGroups(maxDelay, func() { s.flushes.Add(1) })
	for range sent {
		s.sent = append(s.sent, s.groups.join(0))
		s.groups.send()
	}
	s.flushes.Store(0)
	return s
}

func (s *groupScene) expectFlushes(want int32, when string) {
	s.Helper()
	synctest.Wait()
	if got := s.flushes.Swap(0); got != want {
		s.Fatalf("%s: %d flushes, want %d", when, got, want)
	}
}

func TestStepsLeaveAtOnceIfTransactionsAreFewOrGroupsAreOff(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newGroupScene(t, maxGroupDelay, 14)
		s.groups.join(0)
		s.expectFlushes(1, "the 15th transaction")
		s.groups.join(0)
		s.expectFlushes(0, "the 16th transaction")

		s = newGroupScene(t, 0, 100)
		s.groups.join(0)
		s.expectFlushes(1, "without groups")
	})
}

func TestTheNextStepsLeaveTogetherWhenMostOfTheFormerAreAnswered(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newGroupScene(t, maxGroupDelay, 33)
		for _, id := range s.sent[:29] {
			s.groups.join(id)
		}
		s.expectFlushes(0, "with 29 waiting for 4")
		s.groups.join(s.sent[29])
		s.expectFlushes(1, "with 30 waiting for 3")
		time.Sleep(time.Second) // of virtual time
		s.expectFlushes(0, "later")
	})
}

func TestAGroupLeavesWhenTheTransactionsThatItWaitsForEnd(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newGroupScene(t, maxGroupDelay, 16)
		s.groups.join(0)
		s.groups.leave(s.sent[0])
		s.expectFlushes(0, "with 16 transactions")
		s.groups.leave(s.sent[1])
		s.expectFlushes(1, "with 15")
	})
}

func TestAFullGroupDoesNotWait(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newGroupScene(t, maxGroupDelay, 1000)
		for range 3 * maxGroup {
			s.groups.join(0)
		}
		s.expectFlushes(3, "after three times the size")
	})
}

func TestUnansweredStepsDelayOnlyOneGroupAndAtMost5ms(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newGroupScene(t, maxGroupDelay, 100)
		first := s.groups.join(0)
		time.Sleep(4 * time.Millisecond) // of virtual time
		first = s.groups.join(first)     // its step has left with another request, and is answered
		second := s.groups.join(0)
		s.expectFlushes(0, "after 4 ms")
		time.Sleep(time.Millisecond) // of virtual time
		s.expectFlushes(1, "after 5 ms")
		first = s.groups.join(first)
		s.expectFlushes(1, "the next step")

		for _, id := range append(s.sent, first, second) {
			s.groups.leave(id)
		}
		if g := s.groups; g.sent != 0 || g.waiting != 0 {
			t.Errorf("when all have ended, %d count as sent and %d as waiting", g.sent, g.waiting)
		}
	})
}

func TestNoGroupWaitsForStepsInTheBackground(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newGroupScene(t, maxGroupDelay, 33)
		for _, id := range s.sent[:30] {
			s.groups.joinAndLeave(id)
		}
		s.expectFlushes(1, "with 30 ending beside 3")
		s.groups.join(0)
		s.expectFlushes(1, "a new transaction beside 3")
	})
}
