package budget_test

import (
	"testing"

	"github.com/miruvor/miruvor/internal/budget"
)

func takeAll(s *budget.Shared, owner string) (n int) {
	for s.TryAcquire(owner, 1) {
		n++
	}
	return n
}

func TestEachOwnerLeavesRoomForTheNext(t *testing.T) {
	s := &budget.Shared{Max: 512}
	if ann, bob, eve := takeAll(s, "ann"), takeAll(s, "bob"), takeAll(s, "eve"); ann != 448 || bob != 56 || eve != 7 {
		t.Errorf("the owners got %d, %d and %d of 512", ann, bob, eve)
	}
	if got, want := s.Explain("bob", "bytes"), " (the share of user bob is 56 bytes, and it holds 56)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	s.Release("ann", 448)
	if got := takeAll(s, "bob"); got != 386 || s.Largest() != "bob" || s.Used() != 449 {
		t.Errorf("bob got %d more; %q holds the most of %d", got, s.Largest(), s.Used())
	}
}

func TestWithoutUsersTheWholeBudgetIsAvailable(t *testing.T) {
	s := &budget.Shared{Max: 512}
	if got := takeAll(s, ""); got != 512 || s.Explain("", "bytes") != "" {
		t.Errorf("got %d of 512, and the remark %q", got, s.Explain("", "bytes"))
	}
}
