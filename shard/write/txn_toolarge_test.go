package write

import (
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestALargePartIsNamedAlsoIfTheHomeRollsBack(t *testing.T) {
	others, err := (&kvpb.TxnBranch{TooLarge: true}).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	d := Division{Parts: []*Part{{}}}
	outcome := &kvpb.TxnOutcome{Id: []byte("earlier"), Succeeded: true, Home: &kvpb.TxnBranch{}, Others: append([]byte{othersFormat}, others...)}
	if got := d.Response(&kvpb.TxnDecision{Outcome: outcome}); got.GetError().GetReason() != kvpb.Reason_REASON_TOO_LARGE {
		t.Errorf("got %v, want a refusal for its size", got)
	}
}
