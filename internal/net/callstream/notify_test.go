package callstream

import (
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
)

type sentMessages struct{ responses int }

func (s *sentMessages) SendMsg(any) error {
	s.responses++
	return nil
}

func TestNoticesAreBoundedAndTakeNoSlot(t *testing.T) {
	a := newAnswers(t.Context(), &Serving{MaxInflight: 1})
	notice := &kvpb.Response{Answer: &kvpb.Response_Get{Get: &kvpb.GetResponse{Value: make([]byte, maxAnswerBytes)}}}
	queued := 0
	for ; a.Notify(notice); queued++ {
		if queued*maxAnswerBytes > maxStreamBytes {
			t.Fatalf("%d notices wait for a caller that does not read", queued)
		}
	}
	var sent sentMessages
	if err := a.flush(&sent); err != nil || sent.responses != queued || !a.idle() {
		t.Errorf("%d of %d were sent, idle %v: %v", sent.responses, queued, a.idle(), err)
	}
	if !a.Notify(notice) {
		t.Error("a notice is dropped after the caller has caught up")
	}
	if a.close(); a.Notify(notice) {
		t.Error("a closed stream takes a notice")
	}
}
