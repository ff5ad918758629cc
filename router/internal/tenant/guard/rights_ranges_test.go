package guard_test

import (
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestAComparedRangeNeedsReadOnAllOfIt(t *testing.T) {
	_, c := enforcing(policy("secret", nil))
	comparing := func(r *kvpb.RangeCondition) *kvpb.Request {
		return &kvpb.Request{Call: &kvpb.Request_Txn{Txn: &kvpb.TxnRequest{Compare: []*kvpb.Compare{{Range: r}}}}}
	}
	expect(t, c, allowed, comparing(&kvpb.RangeCondition{Prefix: []byte("r")}), comparing(&kvpb.RangeCondition{Start: []byte("a"), End: []byte("c")}))
	expect(t, c, denied, comparing(&kvpb.RangeCondition{Prefix: []byte("w")}), comparing(&kvpb.RangeCondition{Prefix: []byte("x")}),
		comparing(&kvpb.RangeCondition{Start: []byte("r")}), comparing(&kvpb.RangeCondition{}))
}
