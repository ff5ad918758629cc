package untrusted

import (
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// shape says which fields of a type of message grow when they are decoded. Its index is a field's number. A walk with the
// descriptors themselves would take several times as long.
type shape []fieldShape

type fieldShape struct {
	nested       *shape // nil unless the field is a message
	list, packed bool
}

// shapes remembers the shape of each type of request. It is safe for concurrent use.
type shapes struct{ byDescriptor sync.Map }

// measure returns how many bytes of an encoded message to decode next. That is normally the whole message. For a batch
// (kvpb.Requests), it is as many leading requests as need no reservation, and at least one. So a full budget ends no
// stream of small requests.
//
// The second result estimates how much extra memory those bytes will take once decoded. For malformed input, it
// exceeds maxOverhead.
func (s *shapes) measure(wire []byte, into proto.Message) (length, overhead int) {
	of := s.of(into.ProtoReflect().Descriptor())
	if _, divisible := into.(*kvpb.Requests); !divisible {
		return len(wire), maxOverhead - of.roomAfter(wire, maxOverhead)
	}
	for length < len(wire) && overhead <= budget.FreeBytes {
		size, room := of.roomAfterField(wire[length:], maxOverhead-overhead)
		if length > 0 && maxOverhead-room > budget.FreeBytes {
			break
		}
		length, overhead = length+size, maxOverhead-room
	}
	return length, overhead
}

func (s *shapes) of(message protoreflect.MessageDescriptor) shape {
	known, ok := s.byDescriptor.Load(message)
	if !ok {
		known = newShape(message, map[protoreflect.FullName]*shape{})
		s.byDescriptor.Store(message, known)
	}
	return *known.(*shape)
}

// newShape needs the shapes that have been begun, because a message can contain its own type.
func newShape(message protoreflect.MessageDescriptor, begun map[protoreflect.FullName]*shape) *shape {
	if s := begun[message.FullName()]; s != nil {
		return s
	}
	s, fields := new(shape), message.Fields()
	begun[message.FullName()] = s
	for i := range fields.Len() {
		field := fields.Get(i)
		f := fieldShape{list: field.IsList(), packed: field.IsPacked()}
		if field.Message() != nil {
			f.nested = newShape(field.Message(), begun)
		}
		*s = append(*s, make(shape, max(0, int(field.Number())+1-len(*s)))...)
		(*s)[field.Number()] = f
	}
	return s
}

// A message takes more memory when decoded than on the wire. roomAfter estimates this growth, and returns "room"
// minus the growth. The result is negative if the growth exceeds "room", or if the message is malformed.
func (s shape) roomAfter(wire []byte, room int) int {
	for len(wire) > 0 && room >= 0 {
		var size int
		size, room = s.roomAfterField(wire, room)
		wire = wire[size:]
	}
	return room
}

// roomAfterField is like roomAfter for the first field, and also returns the length of that.
func (s shape) roomAfterField(wire []byte, room int) (size, left int) {
	number, kind, tagSize := protowire.ConsumeTag(wire)
	if tagSize < 0 {
		return 0, -1
	}
	size = protowire.ConsumeFieldValue(number, kind, wire[tagSize:])
	switch {
	case size < 0:
		return 0, -1
	case int(number) >= len(s):
	case s[number].nested != nil && kind == protowire.BytesType:
		nested, _ := protowire.ConsumeBytes(wire[tagSize:])
		room = s[number].nested.roomAfter(nested, room-messageOverhead)
	case s[number].packed:
		room -= size * numberOverhead
	case s[number].list:
		room -= elementOverhead
	}
	return tagSize + size, room
}
