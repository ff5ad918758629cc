package collection

import "math"

// Reply is one encoded Value. It does not depend on the version of the Redis protocol.
//
// A value begins with its Kind. An integer follows as a varint, a double as its 8 bytes, and text
// with its length. An aggregate has the number of its values in 4 bytes, and then those.
type Reply []byte

// Kind is the kind of a Value. The numbers are stored.
type Kind uint8

// The kinds are those of RESP3, with what RESP2 needs to tell apart.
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
	Bytes []byte // of a bulk, a status or an error
	// Len is the number of values in an aggregate. A map and pairs have two for each pair.
	Len int
	// Items are those values. Only Decode sets them.
	Items []Value
}

// IsNull reports whether the value is a null of either kind.
func (v Value) IsNull() bool { return v.Kind == KindNull || v.Kind == KindNullArray }

const aggregateLenBytes = 4

// Next returns the first value, and the bytes after it. These begin with the items of an aggregate.
// Malformed bytes give an error value.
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

// Checksum lets a shard confirm that it has the reply that a router's script saw (C15). It is never zero.
func (r Reply) Checksum() uint64 { return hashOf(r) | 1 }
