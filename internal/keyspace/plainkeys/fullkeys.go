package plainkeys

import (
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Classifier tells full keys from plain ones, for a client that has selected nothing although its credentials belong to
// a namespace. Only such a client's keys are interpreted by their text.
type Classifier struct {
	// Namespace names the only namespace whose keys are full. If it is empty, every reserved prefix begins a full key.
	Namespace string
}

// IsFull reports whether a key or a bound is a full key. The prefixes of both layouts count, so that a client with the
// wrong one is refused, and does not silently use other keys.
func (c Classifier) IsFull(key []byte) bool {
	if !keyspace.Reserved(key) {
		return false
	}
	_, own := keyspace.Namespace{Name: c.Namespace, Spread: !keyspace.InOneShard(key)}.Cut(key)
	return own || c.Namespace == ""
}

// HasFullKey reports whether any key or bound of a message is a full key. The argument is a request of the service KV,
// a part of one, or a list of keys, writes or loads.
func (c Classifier) HasFullKey(message any) bool {
	switch m := message.(type) {
	case *kvpb.Request:
		return c.isFull(keyOfGet(m.GetGet())) || c.isFull(keyOfWrite(m)) || anyFull(c, m.GetBatchWrite().GetWrites()) || c.txnHasFullKey(m.GetTxn())
	case *kvpb.Write:
		return c.isFull(keyOfWrite(m))
	case *kvpb.TxnOp:
		return c.isFull(keyOfGet(m.GetGet())) || c.isFull(keyOfWrite(m.GetWrite()))
	case *kvpb.Compare:
		return c.IsFull(m.GetKey()) || c.HasFullKey(m.GetRange())
	case *kvpb.WatchRequest:
		return c.IsFull(m.GetKey()) || c.hasFullBound(m)
	case ranged:
		return c.hasFullBound(m)
	case interface{ GetKey() []byte }:
		return c.IsFull(m.GetKey())
	case interface{ GetKeys() [][]byte }:
		return slices.ContainsFunc(m.GetKeys(), c.IsFull)
	case [][]byte:
		return slices.ContainsFunc(m, c.IsFull)
	case []any:
		return anyFull(c, m)
	case []*kvpb.Write:
		return anyFull(c, m)
	case []*kvpb.LoadRequest:
		return anyFull(c, m)
	}
	return true // so the keys of an unknown message are not translated, and the rights refuse those that are plain
}

// ranged is a message that selects keys as a scan does.
type ranged interface {
	GetPrefix() []byte
	GetStart() []byte
	GetEnd() []byte
}

func (c Classifier) hasFullBound(r ranged) bool {
	return c.IsFull(r.GetPrefix()) || c.IsFull(r.GetStart()) || c.IsFull(r.GetEnd())
}

func (c Classifier) txnHasFullKey(t *kvpb.TxnRequest) bool {
	return anyFull(c, t.GetCompare()) || anyFull(c, t.GetThenOps()) || anyFull(c, t.GetElseOps())
}

func anyFull[M any](c Classifier, messages []M) bool {
	return slices.ContainsFunc(messages, func(m M) bool { return c.HasFullKey(m) })
}

func (c Classifier) isFull(key *[]byte) bool { return key != nil && c.IsFull(*key) }
