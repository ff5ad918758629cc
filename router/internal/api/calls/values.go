package calls

import (
	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// ValueCost returns the bytes to charge to a memory budget for a value of the given size. Small values are free.
func ValueCost(size int) int {
	if size <= freeValueBytes {
		return 0
	}
	return size
}

// AcquireValues charges the given bytes to a memory budget, and reports whether they fit. Large values may not use
// the last part of that budget, which stays available for smaller values.
func AcquireValues(b *budget.Budget, cost int) bool {
	if cost > budget.FreeBytes {
		return b.TryAcquireSparing(cost)
	}
	return b.TryAcquire(cost)
}

// ResponseCost returns the bytes to charge to a memory budget for the values in a response.
func ResponseCost(r *kvpb.Response) int { return ValueCost(request.ValueBytes(r)) }

// PieceInHead takes the head (top-level record) of a collection. If the collection is so small that the head holds
// all elements, it returns them as an encoded kvpb.Piece, and otherwise nil. The piece stays encoded because decoding
// adds over a hundred bytes per element, which the memory budgets would not count.
func PieceInHead(t kvpb.ValueType, head []byte) []byte {
	if len(head) == 0 {
		return nil
	}
	piece, whole := collection.PieceInHead(collection.Type(t), head)
	if !whole {
		return nil
	}
	encoded, err := write.PieceMessage(&piece).MarshalVT()
	invariant.NoError(err, "encode a piece")
	return encoded
}
