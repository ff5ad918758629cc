package calls

import (
	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// ValueCost returns the bytes to charge to a memory budget for a value of the given size. It returns 0 for a small
// value.
func ValueCost(size int) int {
	if size <= freeValueBytes {
		return 0
	}
	return size
}

// AcquireValues charges the given number of bytes to a memory budget, and reports whether they fit. A charge above
// budget.FreeBytes must leave some of the budget free, so that large values cannot crowd out small ones.
func AcquireValues(b *budget.Budget, cost int) bool {
	if cost > budget.FreeBytes {
		return b.TryAcquireSparing(cost)
	}
	return b.TryAcquire(cost)
}

// ResponseCost returns the bytes to charge to a memory budget for the values in a response.
func ResponseCost(r *kvpb.Response) int { return ValueCost(request.ValueBytes(r)) }

// PieceInHead returns all elements of a small collection as an encoded kvpb.Piece. A small collection keeps its
// elements in its head, the record stored under the collection's key. If the head does not hold all elements, the
// result is nil.
//
// The encoding saves memory. A decoded Piece has over 100 bytes of overhead per element, which no memory budget would
// count.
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
