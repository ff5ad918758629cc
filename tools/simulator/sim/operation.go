package sim

import (
	"fmt"
	"strconv"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
)

// operation is one thing that a client wants, over all its attempts. Its
// effect can be told from all others: a put's value holds its number, an
// increment adds it, a delete asks for what it deletes.
type operation struct {
	number int
	shard  ident.ShardID
	kind   operationKind
	key    string
	guard  *kvpb.Condition
	expect string // the value that guard demands; with guard only
	fat    int    // bytes of padding in a put's value
	ttl    uint64 // of a put, in ms; 0: none

	session *kvpb.Session // nil: it is sent once

	began, ended Time
	fate         fate
	answer       *kvpb.Response    // with fate answered
	floor        uint64            // what had been shown of the key when it began
	lapsed       uint64            // what had been shown of it to have expired
	floors       map[string]floors // of a scan: of all keys of the shard
	effect       uint64            // the sequence that it got, 0 for none

	said     promised // what a store told the client, on its way or there
	forgiven bool     // what was said was lost, as the guarantees allow
}

type operationKind int

const (
	get operationKind = iota
	put
	remove
	increment
	scan // all keys of the shard
)

func (k operationKind) String() string {
	return [...]string{"get", "put", "delete", "increment", "scan"}[k]
}

// fate is how an operation ended for its client.
type fate int

const (
	underWay fate = iota
	answered
	refused // surely no effect
	unknown
)

func (o *operation) String() string {
	return fmt.Sprintf("operation %d (%v %s of shard %v, begun at %v)", o.number, o.kind, o.key, o.shard, o.began)
}

// value is what a put writes.
func (o *operation) value() string {
	v := "v" + strconv.Itoa(o.number)
	if o.fat > 0 {
		v = fmt.Sprintf("%s %0*d", v, o.fat, 0)
	}
	return v
}

// putNumber is the number of the operation that wrote a value.
func putNumber(value string) int {
	n := 0
	for _, c := range []byte(value[min(1, len(value)):]) {
		if c < '0' || c > '9' {
			break
		}
		n = 10*n + int(c-'0')
	}
	return n
}

// request is what goes to a store.
func (o *operation) request(generation uint32) *kvpb.Request {
	r := &kvpb.Request{
		Id: uint64(o.number), Session: o.session,
		Target: &kvpb.Target{Shard: uint64(o.shard), Epoch: &metapb.Epoch{Generation: generation, Version: 1}},
	}
	if o.number%4 == 0 { // in a hurry: some deadlines pass in a queue
		r.TimeoutMs = uint32(1 + o.number/4%8)
	}
	key := []byte(o.key)
	switch o.kind {
	case get:
		r.Call = &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: key}}
	case put:
		put := &kvpb.PutRequest{Key: key, Value: []byte(o.value()), Condition: o.guard}
		if o.ttl > 0 {
			put.Expiry = &kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: o.ttl}}
		}
		r.Call = &kvpb.Request_Put{Put: put}
	case remove:
		r.Call = &kvpb.Request_Delete{Delete: &kvpb.DeleteRequest{Key: key, Condition: o.guard, ReturnPrevious: true}}
	case scan:
		r.Call = &kvpb.Request_ScanPage{ScanPage: &kvpb.ScanPageRequest{Reverse: o.number%2 == 0}}
	case increment:
		r.Call = &kvpb.Request_Increment{Increment: &kvpb.IncrementRequest{Key: key, Delta: int64(o.number)}}
	}
	return r
}

// seen is what an answer shows: a state of the key, and perhaps an effect.
type seen struct {
	version uint64 // of the state that the operation found or made; 0: none known
	value   string
	absent  bool // it found no record
	effect  bool // it made the state
}

// sight reads an answer.
func (o *operation) sight() seen {
	switch a := o.answer.Answer.(type) {
	case *kvpb.Response_Get:
		if !a.Get.Found {
			return seen{absent: true}
		}
		return seen{version: a.Get.Version, value: string(a.Get.Value)}
	case *kvpb.Response_Put:
		if a.Put.Applied {
			return seen{version: a.Put.Version, value: o.value(), effect: true}
		}
		return found(a.Put.Previous)
	case *kvpb.Response_Delete:
		s := found(a.Delete.Previous)
		s.effect = a.Delete.Applied && a.Delete.Existed
		return s
	case *kvpb.Response_Increment:
		return seen{version: a.Increment.Version, value: strconv.FormatInt(a.Increment.Value, 10), effect: true}
	}
	return seen{}
}

func found(r *kvpb.Record) seen {
	if r == nil {
		return seen{absent: true}
	}
	return seen{version: r.Version, value: string(r.Value)}
}
