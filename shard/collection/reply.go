package collection

import "math"

// Reply is one encoded Value. It does not depend on the version of the Redis protocol.
//
// A value begins with its Kind. An integer follows as a varint, a double as its 8 bytes, and text with its length. An
// aggregate has the number of its values in 4 bytes, followed by the values.
type Reply []byte

// Kind is the kind of a Value. Its numeric values are stored on disk, and must not change.
type Kind uint8

// The kinds are the types of RESP3, plus the distinctions that only RESP2 needs, such as the null array.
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
	// Len is the number of values in an aggregate. For KindMap and KindPairs, each pair counts as two values.
	Len int
	// Items holds the values of an aggregate. Only Decode sets it.
	Items []Value
}

// IsNull reports whether the value is a null of either kind.
func (v Value) IsNull() bool { return v.Kind == KindNull || v.Kind == KindNullArray }

const aggregateLenBytes = 4

// Next returns the first value, and the remaining bytes. If the value is an aggregate, the remaining bytes begin with
// its items. For malformed bytes Next returns a value of the kind KindError.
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

// Decode returns the whole reply. Its bytes point into r.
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

// Checksum returns a hash of the reply, which is never zero. With it, a shard confirms that an op gives the same
// reply as a router's script saw (C15).
func (r Reply) Checksum() uint64 { return hashOf(r) | 1 }
