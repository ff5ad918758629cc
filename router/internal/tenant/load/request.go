package load

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// Request is a finished request, or a published message.
type Request struct {
	Request  *kvpb.Request // nil for a published message
	Response *kvpb.Response
	// Shard is zero if the request was refused before it was routed. Such a request is counted for its user but not
	// for its key. Otherwise users could make keys on which they have no permissions appear in the reports.
	Shard ident.ShardID
	// Routes is set if the keys lie in several shards. Each key is then counted for the shard that owns it.
	Routes *routes.Table
	// MessageBytes is the size of a published message.
	MessageBytes int
}

// CountKeys returns the number of keys in a request as quotas count them, which is at least 1. Recorder.Pick takes
// this number.
func CountKeys(r *kvpb.Request) int {
	_, keys := request.Parts(r)
	return max(1, keys)
}

func (q Request) bytes() int { return q.Request.SizeVT() + q.Response.SizeVT() + q.MessageBytes }

func (q Request) shardOf(key []byte) ident.ShardID {
	if q.Routes == nil || q.Shard == 0 || key == nil {
		return q.Shard
	}
	return q.Routes.Find(key).Shard
}

// operation returns the request's key at index i, which is below the result of CountKeys. A page of a scan has no
// key.
func (q Request) operation(i int) (key []byte, writes bool) {
	if q.Request == nil {
		return nil, true
	}
	if batch := q.Request.GetBatchWrite().GetWrites(); i < len(batch) {
		return write.Of(batch[i]).Key, true
	}
	if txn := q.Request.GetTxn(); txn != nil {
		return txnOperation(txn, q.Response.GetTxn(), i)
	}
	return request.Key(q.Request), request.Writes(q.Request)
}

// txnOperation returns the i-th key of a transaction, counting the comparisons and then the operations of the branch
// that ran. If the other branch is longer, i may be past the last of those operations. The result is then a read
// without a key.
func txnOperation(txn *kvpb.TxnRequest, result *kvpb.TxnResponse, i int) (key []byte, writes bool) {
	if i < len(txn.Compare) {
		return txn.Compare[i].GetKey(), false
	}
	i -= len(txn.Compare)
	ops := txn.ThenOps // assume this branch after an error, which does not say which branch ran
	if result != nil {
		ops = write.Branch(txn, result)
	}
	if i >= len(ops) {
		return nil, false
	}
	if get := ops[i].GetGet(); get != nil {
		return get.Key, false
	}
	return write.Of(ops[i].GetWrite()).Key, true
}
