package untrusted

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// measure returns how many bytes of an encoded message to decode next. That is normally the whole message. For a
// large batch (kvpb.Requests), it is only the leading requests.
//
// The second result estimates how much extra memory those bytes will take once decoded. For malformed input, it
// exceeds maxOverhead.
func measure(wire []byte, into proto.Message) (length, overhead int) {
	of := into.ProtoReflect().Descriptor()
	if _, divisible := into.(*kvpb.Requests); !divisible {
		return len(wire), maxOverhead - roomAfter(wire, of, maxOverhead)
	}
	for length < len(wire) && overhead < partOverhead {
		_, _, size := protowire.ConsumeField(wire[length:])
		if size < 0 {
			return 0, maxOverhead + 1
		}
		overhead += maxOverhead - roomAfter(wire[length:length+size], of, maxOverhead)
		length += size
	}
	return length, overhead
}

// A message takes more memory when decoded than on the wire. roomAfter estimates this growth, and returns "room"
// minus the growth. The result is negative if the growth exceeds "room", or if the message is malformed.
func roomAfter(wire []byte, of protoreflect.MessageDescriptor, room int) int {
	for len(wire) > 0 && room >= 0 {
		number, kind, size := protowire.ConsumeField(wire)
		if size < 0 {
			return -1
		}
		switch field := of.Fields().ByNumber(number); {
		case field == nil:
		case field.Message() != nil && kind == protowire.BytesType:
			_, _, tagSize := protowire.ConsumeTag(wire)
			nested, _ := protowire.ConsumeBytes(wire[tagSize:])
			room = roomAfter(nested, field.Message(), room-messageOverhead)
		case field.IsPacked():
			room -= size * numberOverhead
		case field.IsList():
			room -= elementOverhead
		}
		wire = wire[size:]
	}
	return room
}
