package untrusted

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// measure returns how many bytes of wire to decode next, and the overhead: how much more memory they take once
// decoded. The overhead of malformed bytes exceeds maxOverhead.
//
// The requests in a message of KV.Stream are independent, and may validly be so many that they
// only fit in parts.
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

// roomAfter subtracts the overhead of a message from room. The result is negative if the message
// does not fit or is malformed.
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
