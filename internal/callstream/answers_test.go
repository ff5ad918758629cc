package callstream

import (
	"testing"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Sending it would break the stream for all calls.
func TestAResponseAboveTheMessageSizeFailsOnlyItsCall(t *testing.T) {
	cost := func(r *kvpb.Response) int { return len(r.GetGet().GetValue()) }
	unsent := &budget.Budget{Max: MaxMessageBytes}
	a := newAnswers(t.Context(), &Serving{MaxInflight: 1, Budget: unsent, Cost: cost})
	huge := &kvpb.Response{Id: 7, Answer: &kvpb.Response_Get{Get: &kvpb.GetResponse{Value: make([]byte, MaxMessageBytes)}}}
	unsent.TryAcquire(cost(huge))
	a.Respond(0, huge)

	got := a.ready[0].response
	if got.Id != 7 || got.GetError().GetKind() != kvpb.Kind_KIND_UNKNOWN || got.GetError().Reason != kvpb.Reason_REASON_TOO_LARGE {
		t.Fatalf("it sends %d bytes for call %d, with the error %v", got.SizeVT(), got.Id, got.GetError())
	}
	if !unsent.TryAcquire(MaxMessageBytes) {
		t.Error("the response still holds the budget")
	}
}
