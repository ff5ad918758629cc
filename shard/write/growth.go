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
	// AddsMetadata is a write that adds only bookkeeping: which consumer has received a stream entry, or when a hash
	// field expires. Quotas are lenient with such writes. Otherwise a client at its limit could not drain a stream,
	// or make fields expire.
	AddsMetadata
	// AddsBytes is a write that may enlarge an existing string.
	AddsBytes
	// AddsKeys is a write that may create its key, or add elements to a collection.
	AddsKeys
)

// numberBytes is a generous estimate of the length of an increment's result, as text.
const numberBytes = 32

// Growth returns the most that the write can add to the stored data. Unless one of the cases below applies, it
// assumes that the write may create its key.
func (w *Write) Growth() Growth {
	expected, byValue := w.Condition.GetIs().(*kvpb.Condition_Value)
	switch {
	case w.Op == command.Collection:
		return growthOfOp(collection.CodeOf(w.Value))
	case w.Op == command.Etcd && w.Number > 0:
		return AddsBytes
	case w.Op == command.Delete, w.Op == command.Expire, w.Op == command.Etcd:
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

// MaxAdded returns an upper bound on the bytes that the write adds to the stored data. Two things are not counted:
//   - the zeros with which a write such as SETRANGE pads a short value (see Offset)
//   - a stream's bookkeeping of which consumer has received an entry (see collection.AddedByDelivery)
func (w *Write) MaxAdded() int {
	switch w.Op {
	case command.Collection:
		return len(w.Key) + collection.MaxAdded(w.Value)
	case command.Etcd:
		return int(w.Number)
	case command.Increment, command.IncrementFloat:
		return len(w.Key) + numberBytes
	default:
		return len(w.Key) + len(w.Value)
	}
}

// Offset returns the byte offset in the value at which the write begins. A shorter value is padded with zeros up to
// that offset.
func (w *Write) Offset() int {
	if w.Op == command.Collection {
		return collection.PaddedLength(w.Value)
	}
	return int(min(max(0, w.Op.Offset(w.Number)), command.MaxValue))
}
