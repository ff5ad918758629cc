package sim

import (
	"fmt"
	"strconv"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/etcd"
)

// operation is one client call with all its retries. The checker can tell which operation made a write: a put writes
// the operation's number, an increment adds that number, and a delete returns the deleted record.
type operation struct {
	number  int
	shard   ident.ShardID // the shard that owns the key now
	first   ident.ShardID // the shard on which the operation began, before any split
	kind    operationKind
	key     string
	guard   *kvpb.Condition
	expect  string // the value that operation.guard requires the key to have, if any
	padding int    // bytes of padding in a put's value
	ttl     uint64 // the TTL of a put in ms, or 0 for none
	merged  bool   // set for a scan whose request covers several shards
	// The simulator gives every fourth operation a very short timeout. A patient operation is exempt from that.
	patient bool

	transfer *transfer // transfer is set if the operation is a money transfer, which is a transaction over two accounts.
	// call is set if this operation is a wrapper for a call on collections. The request is then built from that call.
	call *bankCall
	// built is the request of an etcd's command or of a gate. The key is then the etcd's head.
	built *kvpb.Request
	etcd  *etcd.Command

	session *kvpb.Session // nil if the operation is not retried after an unknown outcome

	began, ended Time
	outcome      outcome
	answer       *kvpb.Response    // the response, once the operation is answered
	lastError    *kvpb.ErrorDetail // the error of the latest response, if any
	// floor is used to detect stale reads: the operation must not see an older state of its key. It is the sequence
	// number of the key's newest write that any client had observed when the operation began.
	floor uint64
	// "expired" is the sequence number of a record that this operation must not see. It is the key's newest record
	// that some client had already found expired when the operation began.
	expired uint64
	// floors is set only for a scan, and gives the oldest state that the scan may return. For each key of the shard,
	// it holds the newest write and the newest expiry that clients had observed when the scan began.
	floors map[string]floors
	effect uint64 // the sequence number of the operation's write, 0 for none

	returned sentResponse // the store's response, delivered or not
	// lossAllowed is true if the store lost power before syncing the operation's result, so that a recovery was
	// allowed to undo it. The checker then skips the operation.
	lossAllowed bool
}

type operationKind int

const (
	get operationKind = iota
	put
	remove
	increment
	scan // reads all keys of the shard
)

func (k operationKind) String() string {
	return [...]string{"get", "put", "delete", "increment", "scan"}[k]
}

// outcome is how an operation ended for its client.
type outcome int

const (
	pending outcome = iota
	answered
	refused // the operation certainly had no effect
	unknown
)

func (o *operation) String() string {
	return fmt.Sprintf("operation %d (%v %s of shard %v, begun at %v)", o.number, o.kind, o.key, o.shard, o.began)
}

// value is what a put writes.
func (o *operation) value() string {
	if o.transfer != nil {
		return accountValue(o.number, o.transfer.balance)
	}
	v := "v" + strconv.Itoa(o.number)
	if o.padding > 0 {
		v = fmt.Sprintf("%s %0*d", v, o.padding, 0)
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

func (o *operation) request(target *kvpb.Target) *kvpb.Request {
	r := &kvpb.Request{
		Id: uint64(o.number), Session: o.session, Target: target,
	}
	// Give every fourth request a very short timeout, so that some requests time out while they wait in a queue.
	if o.number%4 == 0 && !o.patient {
		r.TimeoutMs = uint32(1 + o.number/4%8)
	}
	if o.call != nil {
		r.Call = o.call.request().Call
		return r
	}
	if o.built != nil {
		r.Call = o.built.Call
		return r
	}
	if o.transfer != nil {
		r.Call = &kvpb.Request_Txn{Txn: o.txn()}
		return r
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
		r.Call = &kvpb.Request_ScanPage{ScanPage: &kvpb.ScanPageRequest{Reverse: o.number%2 == 0, WithTypes: true}}
	case increment:
		r.Call = &kvpb.Request_Increment{Increment: &kvpb.IncrementRequest{Key: key, Delta: int64(o.number)}}
	}
	return r
}

// observation is the state of a key that a response shows.
type observation struct {
	version uint64 // the version that the operation found or wrote; 0 if unknown
	value   string
	absent  bool // the operation found no record
	effect  bool // the operation itself wrote this state
}

// observed returns what the operation's response shows about the key.
func (o *operation) observed() observation {
	if o.call != nil {
		return observation{}
	}
	switch a := o.answer.Answer.(type) {
	case *kvpb.Response_Get:
		if !a.Get.Found {
			return observation{absent: true}
		}
		return observation{version: a.Get.Version, value: string(a.Get.Value)}
	case *kvpb.Response_Put:
		if a.Put.Applied {
			return observation{version: a.Put.Version, value: o.value(), effect: true}
		}
		return found(a.Put.Previous)
	case *kvpb.Response_Delete:
		s := found(a.Delete.Previous)
		s.effect = a.Delete.Applied && a.Delete.Existed
		return s
	case *kvpb.Response_Generic:
		return observation{version: a.Generic.Version}
	case *kvpb.Response_Txn:
		return observedTransfer(a.Txn)
	case *kvpb.Response_Increment:
		return observation{version: a.Increment.Version, value: strconv.FormatInt(a.Increment.Value, 10), effect: true}
	}
	return observation{}
}

func found(r *kvpb.Record) observation {
	if r == nil {
		return observation{absent: true}
	}
	return observation{version: r.Version, value: string(r.Value)}
}
