package load

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// Request describes a finished request, a published Pub/Sub message or a call of etcd's API, for the traffic statistics.
type Request struct {
	// Request is what the client has sent. It is nil for a Pub/Sub message and for a call of etcd's API.
	Request  *kvpb.Request
	Response *kvpb.Response
	// Shard is the shard to which the request went. It is zero if the request was refused before routing. Such a
	// request counts for its user but not for its key, so that a user without permission cannot make a key look busy.
	Shard ident.ShardID
	// Routes is set if the keys lie in several shards. Each key is then counted for the shard that owns it.
	Routes *routes.Table
	// MessageBytes is the size of a Pub/Sub message, or of the request and the response of a call of etcd's API.
	MessageBytes int
	// EtcdKeys has the keys of a call of etcd's API, as its client names them.
	EtcdKeys []KeyUse
}

// KeyUse is one read or write. Key is empty if it concerns no key, such as the renewal of a lease.
type KeyUse struct {
	Key    []byte
	Writes bool
}

// clientOf returns the login of a client, and its namespace if it uses etcd's API. Such a client counts only while it has an
// etcd, because its keys would otherwise pass for those of the root namespace.
func clientOf(caller *guard.Caller) (login access.Login, etcd string, ok bool) {
	if login, ok = caller.LoggedIn(); !ok || caller.Protocol() != protocol.Etcd {
		return login, "", ok
	}
	n, ok := caller.Namespace()
	return login, n.Name, ok && n.Etcd
}

// CountKeys returns the number of keys in a request, for Recorder.Pick. As with quotas, a request without keys counts
// as one key.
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

// operation returns the i-th key of the request, and whether the request writes it. The index must be less than the
// result of CountKeys. The key is nil for a scan.
func (q Request) operation(i int) (key []byte, writes bool) {
	if i < len(q.EtcdKeys) {
		return q.EtcdKeys[i].Key, q.EtcdKeys[i].Writes
	}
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

// txnOperation returns the i-th key of a transaction, and whether the transaction writes it. The keys of the
// comparisons come first, followed by those of the branch that ran ("then" or "else"). If that branch has too few
// keys for i, the result is nil and false.
func txnOperation(txn *kvpb.TxnRequest, result *kvpb.TxnResponse, i int) (key []byte, writes bool) {
	for _, c := range txn.Compare {
		switch records := c.GetRange().GetRecords(); {
		case i == 0:
			return c.GetKey(), false // A range has none.
		case i <= len(records):
			return records[i-1].GetKey(), false
		default:
			i -= 1 + len(records)
		}
	}
	// Find the branch that ran. If the transaction has ended with an error, there is no result, so assume the "then"
	// branch.
	ops := txn.ThenOps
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
