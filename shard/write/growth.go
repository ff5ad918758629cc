package write

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
)

// Growth classifies a write by the most that it can add to the stored data. The class decides which quotas can refuse
// the write (C24).
type Growth uint8

const (
	// AddsNothing is a write that removes data, or changes data in place.
	AddsNothing Growth = iota
	// AddsMetadata is a write that notes which consumer has the entries of a stream, or when the fields of a hash
	// expire. Both are steps towards removing the data.
	AddsMetadata
	// AddsBytes is a write that may enlarge an existing string.
	AddsBytes
	// AddsKeys is a write that may create its key, or add elements to a collection.
	AddsKeys
)

// numberBytes is a generous estimate of the length of an increment's result, as text.
const numberBytes = 32

// Growth classifies the write. An operation that is not named here may create its key.
func (w *Write) Growth() Growth {
	expected, byValue := w.Condition.GetIs().(*kvpb.Condition_Value)
	switch {
	case w.Op == command.Collection:
		return growthOfOp(collection.CodeOf(w.Value))
	case w.Op == command.Delete, w.Op == command.Expire:
		return AddsNothing
	case w.Op == command.Put && byValue && len(w.Value) <= len(expected.Value):
		return AddsNothing
	case byValue, w.Condition.GetPresent(), w.Condition.GetVersion() != 0:
		return AddsBytes
	}
	return AddsKeys
}

func growthOfOp(code collection.Code) Growth {
	switch {
	case code.Delivers(), code == collection.HExpire:
		return AddsMetadata
	case code.Grows():
		return AddsKeys
	}
	return AddsNothing
}

// MaxAdded returns an upper bound on the bytes that the write adds, not counting the zeros before its Offset. A
// delivery of stream entries adds more; see collection.AddedByDelivery.
func (w *Write) MaxAdded() int {
	switch w.Op {
	case command.Collection:
		return len(w.Key) + collection.MaxAdded(w.Value)
	case command.Increment, command.IncrementFloat:
		return len(w.Key) + numberBytes
	default:
		return len(w.Key) + len(w.Value)
	}
}

// Offset returns the byte offset in the value at which the write begins. A shorter value is padded with zeros up to
// that offset.
func (w *Write) Offset() int { return int(min(max(0, w.Op.Offset(w.Number)), command.MaxValue)) }
