package backup

import (
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

func TestACollectionThatLacksItsLastPiecesEndsEarly(t *testing.T) {
	piece := func(key string, offset uint64) *kvpb.Record {
		p := &collection.Piece{Type: collection.List, Offset: offset, Elements: []collection.Element{{[]byte("element")}}}
		return &kvpb.Record{Key: []byte(key), Type: kvpb.ValueType(p.Type), Value: collection.AppendPiece(nil, p)}
	}
	records := func(yield func(*kvpb.Record, error) bool) {
		for _, r := range []*kvpb.Record{piece("a", 0), piece("a", 1), {Key: []byte("b")}, piece("c", 0)} {
			if !yield(r, nil) {
				return
			}
		}
	}
	if m, err := CreateFrom(t.Context(), records, Directory(t.TempDir()), Options{}, &bulk.Progress{}); err != nil || m.Keys != 3 || m.Collections != 2 {
		t.Errorf("got %+v, %v", m, err)
	}
}
