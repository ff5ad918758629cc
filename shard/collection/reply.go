package collection

import "math"

// Reply is one encoded Value. It does not depend on the version of the Redis protocol.
//
// A value begins with a byte for its Kind. What follows depends on the kind:
//   - integer: a varint
//   - double: 8 bytes
//   - text: the length, then the bytes
//   - aggregate (such as an array): the number of items in 4 bytes, then the items
//
// A reply that is an error may have a suffix ([ErrorReply]).
type Reply []byte

// Kind is the kind of a Value. Its numeric values are stored on disk, and must not change.
type Kind uint8

// These are the kinds of values in a reply. They are the types of RESP3, plus a few that only RESP2 distinguishes,
// such as the null array.
const (
	KindNull Kind = iota + 1
	KindNullArray
	KindInt
	KindDouble
	KindBulk
	KindStatus
	KindError
	KindArray
	KindSet
	KindMap
	// KindPairs is an array of pairs in RESP3, and one flat array in RESP2.
	KindPairs
)

// IsAggregate reports whether a value of this kind holds other values.
func (k Kind) IsAggregate() bool { return k >= KindArray }

// Value is a reply or a part of one.
type Value struct {
	Kind  Kind
	Int   int64
	Float float64
	Bytes []byte // the text of a bulk string, a status or an error
	// Len is the number of items in an array, set or map. For KindMap and KindPairs, each pair counts as two items.
	Len int
	// Items holds the items of an array, set or map. Only Decode sets it.
	Items []Value
}

// IsNull reports whether the value is Redis's null or its null array.
func (v Value) IsNull() bool { return v.Kind == KindNull || v.Kind == KindNullArray }

const aggregateLenBytes = 4

// Next decodes the first value of r, and also returns the remaining bytes. For an array, set or map, it decodes only
// the header, so the remaining bytes begin with the items. For malformed bytes Next returns a value of the kind
// KindError.
func (r Reply) Next() (Value, Reply) {
	d := decoder{rest: r}
	v := Value{Kind: Kind(d.byte())}
	switch v.Kind {
	case KindNull, KindNullArray:
	case KindInt:
		v.Int = d.signed()
	case KindDouble:
		v.Float = math.Float64frombits(d.fixed(8))
	case KindBulk, KindStatus, KindError:
		v.Bytes = d.word()
	case KindArray, KindSet, KindMap, KindPairs:
		v.Len = int(d.fixed(aggregateLenBytes))
	default:
		d.fail()
	}
	if d.failed || v.Len > len(d.rest) {
		return Value{Kind: KindError, Bytes: []byte("ERR a store's reply is malformed")}, nil
	}
	return v, d.rest
}

// Decode decodes the whole reply, including nested values. The byte slices in the result share memory with r.
func (r Reply) Decode() Value {
	v, _ := r.decode()
	return v
}

func (r Reply) decode() (Value, Reply) {
	v, rest := r.Next()
	if v.Kind.IsAggregate() {
		v.Items = make([]Value, v.Len)
	}
	for i := range v.Items {
		v.Items[i], rest = rest.decode()
	}
	return v, rest
}

// Checksum returns a non-zero hash of the reply. Routers run scripts optimistically, and send the hash of an op's
// reply with the commit. The shard runs the op again, and compares the hashes to check that the reply is unchanged
// (C15). The hash leaves out the suffix of an error, which depends on the feature level.
func (r Reply) Checksum() uint64 { return hashOf(r.withoutSuffix()) | 1 }
