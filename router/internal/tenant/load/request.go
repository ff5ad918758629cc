package load

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// Request describes something that a client has had done, for the traffic statistics. It has either the field Request or
// the field Uses.
type Request struct {
	Request  *kvpb.Request
	Response *kvpb.Response
	// Uses describes what is not one request to a store, such as a call of etcd's API or a message of a watch.
	Uses []Use
	// Refused is set if the request was refused before routing. It then counts for its user but not for its keys, so
	// that a user without permission cannot make a key look busy.
	Refused bool
	// Shard is the shard to which the request went, or zero.
	Shard ident.ShardID
	// ShardOf is set if the keys may lie in several shards.
	ShardOf func(key []byte) ident.ShardID
}

// Use is what a request does with one key or prefix.
type Use struct {
	// Key is empty if the use concerns no key, such as the renewal of a lease, or if it is the prefix of all keys.
	Key      []byte
	IsPrefix bool
	// Reads and Writes are both zero for a message of a watch, which is work but no request.
	Reads, Writes int
	// Bytes is the size of the use's parts of the request and the response.
	Bytes int
	// isOp is set for an op on a collection.
	isOp bool
}

// OfRange returns the use with the longest prefix that all keys of a range have. An empty end is no bound.
//
// The pages of a scan have ever narrower ranges, but keep one of its bounds. So they all count for the scanned prefix,
// even if the client asks for each page in a call of its own.
func (u Use) OfRange(start, end []byte) Use {
	n := len(keys.CommonPrefix(start, end))
	// The range of a prefix ends at that prefix with its last byte raised by one.
	if n < len(start) && len(end) == n+1 && end[n] == start[n]+1 && end[n] != 0 {
		n++
	}
	u.Key, u.IsPrefix = start[:n], true
	return u
}

// isOpenEnded reports whether the use can take much more work than its size shows.
func (u *Use) isOpenEnded() bool { return u.IsPrefix || u.isOp }

// leastWork is the work of the use if its values are small.
func (u *Use) leastWork() work.Units { return work.Units(max(1, u.Reads+u.Writes)) * work.Request }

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
	_, n := request.Parts(r)
	return max(1, n)
}

func (q *Request) shardOf(u *Use) ident.ShardID {
	if q.ShardOf == nil || u.IsPrefix || len(u.Key) == 0 {
		return q.Shard
	}
	return q.ShardOf(u.Key)
}

// eachUse visits the uses of the request, of which there is at least one.
func (q *Request) eachUse(visit func(Use)) {
	r, got := q.Request, q.Response
	if r == nil {
		for _, u := range q.Uses {
			visit(u)
		}
		return
	}
	switch _, parts := request.Parts(r); {
	case parts == 0:
		visit(soleUse(r, got))
	case r.GetBatchWrite() != nil:
		for i, w := range r.GetBatchWrite().Writes {
			visit(writeUse(w, at(got.GetBatchWrite().GetAnswers(), i).SizeVT()))
		}
	case r.GetFetch() != nil:
		for i, key := range r.GetFetch().Keys {
			visit(Use{Key: key, Reads: 1, Bytes: len(key) + at(got.GetFetch().GetRecords(), i).SizeVT(), isOp: len(at(r.GetFetch().Ops, i)) > 0})
		}
	default:
		eachUseOfTxn(request.TxnOf(r), got.GetTxn(), visit)
	}
}

func soleUse(r *kvpb.Request, got *kvpb.Response) Use {
	u := Use{Key: request.Key(r), Reads: 1, Bytes: r.SizeVT() + got.SizeVT()}
	if request.Writes(r) {
		u.Reads, u.Writes = 0, 1
	}
	switch request.KindOf(r) {
	case request.ScanPage:
		return u.OfRange(r.GetScanPage().GetStart(), r.GetScanPage().GetEnd())
	case request.PinPage:
		return u.OfRange(r.GetPinPage().GetPage().GetStart(), r.GetPinPage().GetPage().GetEnd())
	case request.DeletePage:
		return u.OfRange(r.GetDeletePage().GetStart(), r.GetDeletePage().GetEnd())
	case request.PinGet:
		u.Key = r.GetPinGet().GetGet().GetKey()
	default:
	}
	return u
}

func writeUse(w *kvpb.Write, answerBytes int) Use {
	what := write.Of(w)
	return Use{Key: what.Key, Writes: 1, Bytes: w.SizeVT() + answerBytes, isOp: what.Op == command.Collection}
}

// eachUseOfTxn visits the comparisons, and then the branch that ran. After an error it assumes the "then" branch.
func eachUseOfTxn(txn *kvpb.TxnRequest, result *kvpb.TxnResponse, visit func(Use)) {
	for _, c := range txn.GetCompare() {
		u := Use{Key: c.GetKey(), Reads: 1, Bytes: c.SizeVT()}
		if r := c.GetRange(); r != nil {
			u.Reads += len(r.Records)
			u = u.OfRange(write.Bounds(r))
		}
		visit(u)
	}
	ops := txn.GetThenOps()
	if result != nil {
		ops = write.Branch(txn, result)
	}
	for i, op := range ops {
		answerBytes := at(result.GetAnswers(), i).SizeVT()
		if get := op.GetGet(); get != nil {
			visit(Use{Key: get.Key, Reads: 1, Bytes: op.SizeVT() + answerBytes, isOp: len(get.Op) > 0})
		} else {
			visit(writeUse(op.GetWrite(), answerBytes))
		}
	}
	if len(txn.GetCompare())+len(ops) == 0 {
		visit(Use{Reads: 1})
	}
}

// at returns the zero value beyond the end of a list.
func at[T any](list []T, i int) (element T) {
	if i < len(list) {
		return list[i]
	}
	return element
}

// division divides a request's extra work among its uses, because a store reports only the sum. A string is charged for
// copying its bytes. The rest goes to the ranges and collections, if there are any, so that the neighbours of a costly
// command in a pipeline do not look costly.
type division struct{ perPlainByte, perOpenByte float64 }

func (q *Request) divide(extra work.Units) division {
	if extra <= 0 {
		return division{}
	}
	var plainBytes, openBytes int
	q.eachUse(func(u Use) {
		if u.isOpenEnded() {
			openBytes += 1 + u.Bytes
		} else {
			plainBytes += 1 + u.Bytes
		}
	})
	plain := extra
	if openBytes > 0 {
		plain = min(extra, work.Bytes(plainBytes))
	}
	return division{float64(plain) / float64(max(1, plainBytes)), float64(extra-plain) / float64(max(1, openBytes))}
}

func (d division) extraOf(u *Use) work.Units {
	if u.isOpenEnded() {
		return work.Units(d.perOpenByte * float64(1+u.Bytes))
	}
	return work.Units(d.perPlainByte * float64(1+u.Bytes))
}
