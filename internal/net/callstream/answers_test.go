package callstream

import (
	"io"
	"testing"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/work"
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

type sentCounter int

func (c *sentCounter) Sent() { *c++ }

func (*sentCounter) Tenant() work.Tenant { return work.Tenant{} }

// breakingSender fails after so many messages.
type breakingSender int

func (s *breakingSender) SendMsg(any) error {
	if *s == 0 {
		return io.EOF
	}
	*s--
	return nil
}

func TestAnAccountHearsOnceOfEachResponseWhetherItIsSentOrNot(t *testing.T) {
	a := newAnswers(t.Context(), &Serving{})
	var sent sentCounter
	respond := func() {
		a.RespondFor(&sent, 0, &kvpb.Response{Answer: &kvpb.Response_Get{Get: &kvpb.GetResponse{Value: make([]byte, maxAnswerBytes)}}})
	}
	for range 3 {
		respond()
	}
	if sent != 0 {
		t.Fatal("a queued response counts as sent")
	}
	if err := a.flush(new(breakingSender(1))); err == nil || sent != 3 {
		t.Fatalf("%d of 3 after the stream broke: %v", sent, err)
	}
	respond()
	a.close()
	respond()
	if sent != 5 {
		t.Errorf("%d of 5 after the stream has ended", sent)
	}
}
