package callstream

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestStreamsShareABudgetForTheirBacklogs(t *testing.T) {
	s := &Serving{MaxInflight: 4096, Backlog: &budget.Budget{Max: 2 * backlogStep * slotBytes}}
	calls := slices.Repeat([]*kvpb.Request{{}}, 1000)
	first, second := newAnswers(t.Context(), s), newAnswers(t.Context(), s)
	if a, b := first.reserve(calls), second.reserve(calls); a != 3*backlogStep || b != backlogStep {
		t.Fatalf("the streams started %d and %d calls", a, b)
	}
	first.release([]answer{{slots: 3 * backlogStep}})
	if used := s.Backlog.Used(); used != 0 {
		t.Fatalf("%d bytes are held after the answers were sent", used)
	}
	second.reserve(calls)
	second.close()
	second.reserve(calls)
	if used := s.Backlog.Used(); used != 0 {
		t.Errorf("a closed stream holds %d bytes", used)
	}
}
