package untrusted

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// measure returns how many of the encoded bytes to decode next, and their overhead: the additional memory that they
// take once decoded. For malformed bytes the overhead exceeds maxOverhead.
//
// A valid message of KV.Stream may hold too many requests to decode at once. Its requests are independent, so it is
// decoded in parts.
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

// roomAfter subtracts the additional memory that decoding a message takes from the argument room. The result is
// negative if the message does not fit or is malformed.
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
