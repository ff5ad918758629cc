package backup

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
)

func TestAShiftDelaysTheExpiriesOfKeysAndFields(t *testing.T) {
	hash := collection.Piece{Type: collection.Hash, Last: true, Elements: []collection.Element{
		{[]byte("a"), []byte("1"), []byte("5000")}, {[]byte("b"), []byte("2")},
	}}
	r := &kvpb.Record{Type: kvpb.ValueType_VALUE_TYPE_HASH, Value: collection.AppendPiece(nil, &hash), ExpiryMs: 9000}
	shiftExpiries(r, 300)
	if got := fmt.Sprintf("%d %s", r.ExpiryMs, pieceOf(r).Elements); got != "9300 [[a 1 5300] [b 2]]" {
		t.Errorf("got %s", got)
	}
}
