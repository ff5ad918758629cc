package request

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// Name labels a request in metrics and logs, such as "get" or "put". It is empty for Unknown.
func Name(r *kvpb.Request) string {
	kind := KindOf(r)
	if kind == Write {
		return write.Of(r).Op.Name()
	}
	if len(r.GetGet().GetOp()) > 0 {
		return opReadName
	}
	if kind == Fetch && fetchesFromEtcd(r.GetFetch()) {
		return etcdReadName
	}
	return kinds[kind].name
}

// Names lists every name that the function Name can return.
func Names() []string {
	names := append(command.Names(), opReadName, etcdReadName)
	for _, kind := range kinds {
		if kind.name != "" {
			names = append(names, kind.name)
		}
	}
	return names
}

// Check refuses a client's request if it is incomplete, exceeds a limit, or uses anything that is reserved for
// routers.
func Check(r *kvpb.Request) *kvpb.ErrorDetail {
	if hasInternals(r) {
		return kvpb.Detail(kvpb.Reason_REASON_UNIMPLEMENTED,
			"ops and heads of collections are internal, as is the command of an etcd: use the Redis protocol, Dump and Load, or etcd's API")
	}
	return CheckOwn(r)
}

// CheckOwn validates a request that the router has built itself. Unlike Check, it allows what clients may not send:
//   - encoded ops on collections, and the command of an etcd
//   - reads of a collection's raw record
//   - unconfirmed reads, which the leader serves without asking its followers
func CheckOwn(r *kvpb.Request) *kvpb.ErrorDetail {
	kind := &kinds[KindOf(r)]
	switch {
	case r.Call == nil:
		return kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "the request has no operation")
	case !kind.public:
		return kvpb.Detail(kvpb.Reason_REASON_UNIMPLEMENTED, "Stream serves reads and writes of keys; scan and delete ranges with calls of their own")
	}
	return kind.check(r)
}

// CheckKey refuses a key that is empty or too long.
func CheckKey(key []byte) *kvpb.ErrorDetail { return write.Refusal(command.CheckKey(key)) }

// Key returns the key by which the request is routed to a shard. It returns nil for requests that the sender
// addresses to a shard directly.
func Key(r *kvpb.Request) []byte { return kinds[KindOf(r)].key(r) }

// IsRead reports whether a store serves the request without the Raft log. A transaction that only reads still passes
// through the log (T4).
func IsRead(r *kvpb.Request) bool { return kinds[KindOf(r)].isRead }

// Writes reports whether a request is a write that must not be applied twice. To be retried, such a request needs a
// session.
func Writes(r *kvpb.Request) bool { return kinds[KindOf(r)].writes(r) }

// OnlyDeletes reports whether a request counts as adding no data. A store accepts such a request even when its disk
// is almost full. The result is meaningful only for requests that go through the Raft log.
func OnlyDeletes(r *kvpb.Request) bool { return kinds[KindOf(r)].onlyDeletes(r) }

// Stale returns the maximum age of the data that a read accepts. Nil means that only the leader may answer.
func Stale(r *kvpb.Request) *kvpb.Stale { return kinds[KindOf(r)].stale(r) }

// Unconfirmed reports whether a leader may answer a read without asking its followers (X23).
func Unconfirmed(r *kvpb.Request) bool {
	return r.GetGet().GetUnconfirmed() || r.GetFetch().GetUnconfirmed() || r.GetScanPage().GetUnconfirmed()
}

// Parts counts the operations and comparisons in a batch or transaction. The first result counts all of them. The
// second leaves out the shorter of a transaction's "then" and "else" branches, because only one branch runs. Both are
// zero for kinds such as Get, which have no list of operations.
func Parts(r *kvpb.Request) (all, run int) { return kinds[KindOf(r)].parts(r) }

// Matches reports whether a response is of the request's kind and has a result for each operation.
func Matches(r *kvpb.Request, got *kvpb.Response) bool {
	kind := KindOf(r)
	return kind == kindOfResponse(got) && kinds[kind].matches(r, got)
}

// ValueBytes returns the size of the stored data in a response. This size is what counts against memory limits.
func ValueBytes(r *kvpb.Response) int { return kinds[kindOfResponse(r)].valueBytes(r) }

// OmitValues drops the values from a response, when the router lacks the memory to hold them. A read then fails, with
// an error made by the given function. A write has already taken effect, so it still succeeds, but without the keys'
// previous values.
func OmitValues(r *kvpb.Response, why func() *kvpb.ErrorDetail) {
	kinds[kindOfResponse(r)].omitValues(r, why)
}

// OnlyDeletesOrExpires reports whether a request adds no data, like OnlyDeletes. It also returns true for writes that
// only set a key's TTL.
func OnlyDeletesOrExpires(r *kvpb.Request) bool {
	switch t := TxnOf(r); {
	case t != nil:
		return !slices.ContainsFunc(slices.Concat(t.ThenOps, t.ElseOps), func(op *kvpb.TxnOp) bool {
			return op.GetGet() == nil && !deletesOrExpires(op.GetWrite())
		})
	case KindOf(r) == BatchWrite:
		return !slices.ContainsFunc(r.GetBatchWrite().GetWrites(), func(w *kvpb.Write) bool { return !deletesOrExpires(w) })
	case KindOf(r) == Write:
		return deletesOrExpires(r)
	}
	return OnlyDeletes(r)
}
