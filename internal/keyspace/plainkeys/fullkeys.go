package plainkeys

import (
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// HasFullKey reports whether any key or bound of a message begins with the prefix of a namespace or database. The
// argument is a request of the service KV, a part of one, or a list of keys, writes or loads.
func HasFullKey(message any) bool {
	switch m := message.(type) {
	case *kvpb.Request:
		return isFull(keyOfGet(m.GetGet())) || isFull(keyOfWrite(m)) || anyFull(m.GetBatchWrite().GetWrites()) || txnHasFullKey(m.GetTxn())
	case *kvpb.Write:
		return isFull(keyOfWrite(m))
	case *kvpb.TxnOp:
		return isFull(keyOfGet(m.GetGet())) || isFull(keyOfWrite(m.GetWrite()))
	case *kvpb.Compare:
		return keyspace.Reserved(m.GetKey()) || HasFullKey(m.GetRange())
	case *kvpb.WatchRequest:
		return keyspace.Reserved(m.GetKey()) || hasFullBound(m)
	case ranged:
		return hasFullBound(m)
	case interface{ GetKey() []byte }:
		return keyspace.Reserved(m.GetKey())
	case interface{ GetKeys() [][]byte }:
		return HasFullKey(m.GetKeys())
	case [][]byte:
		return slices.ContainsFunc(m, keyspace.Reserved)
	case []*kvpb.Write:
		return anyFull(m)
	case []*kvpb.LoadRequest:
		return anyFull(m)
	}
	return true // so the keys of an unknown message are not translated, and the rights refuse those that are plain
}

// ranged is a message that selects keys as a scan does.
type ranged interface {
	GetPrefix() []byte
	GetStart() []byte
	GetEnd() []byte
}

func hasFullBound(r ranged) bool {
	return keyspace.Reserved(r.GetPrefix()) || keyspace.Reserved(r.GetStart()) || keyspace.Reserved(r.GetEnd())
}

func txnHasFullKey(t *kvpb.TxnRequest) bool {
	return anyFull(t.GetCompare()) || anyFull(t.GetThenOps()) || anyFull(t.GetElseOps())
}

func anyFull[M any](messages []M) bool {
	return slices.ContainsFunc(messages, func(m M) bool { return HasFullKey(m) })
}

func isFull(key *[]byte) bool { return key != nil && keyspace.Reserved(*key) }
