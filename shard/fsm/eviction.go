package fsm

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// Evict returns the command that removes a key from a namespace that is used as a cache. The key is removed only if
// it still has the given version (R58).
func Evict(key []byte, version uint64) command.Command {
	return command.Command{Kind: command.Evict, Key: key, Condition: command.Condition{Guard: command.IfVersion, Version: version}}
}

// CachedKey describes a key of a cache namespace, as a candidate for eviction.
type CachedKey struct {
	Key    []byte
	Record keys.Record
	// Bytes is how much the key adds to the size of its namespace.
	Bytes uint64
	// Locked says that a transaction has locked the key, so that an eviction would fail.
	Locked bool
}

// VisitCache lists candidates for eviction in a namespace that is used as a cache. "prefix" identifies the namespace.
// The callback gets each key in [from, to), and returns false to stop. It must not keep the CachedKey. A nil bound
// means the start or end of the namespace.
//
// Call VisitCache only when all applied writes have been committed to the engine.
func (m *Machine) VisitCache(prefix, from, to []byte, visit func(*CachedKey) bool) error {
	if from == nil {
		from = prefix
	}
	if to == nil {
		to = kvpb.PrefixEnd(prefix)
	}
	it, err := m.Iterate(keys.DataBounds(from, to))
	if err != nil {
		return err
	}
	defer it.Close()
	var k CachedKey
	for ok := it.First(); ok; ok = it.Next() {
		k.Key = keys.UserKey(it.Key())
		if k.Record, err = keys.ParseRecord(it.Value()); err != nil {
			return err
		}
		if k.Bytes, err = countedBytes(m.view, k.Key, &k.Record); err != nil {
			return err
		}
		k.Locked = m.lockOn(k.Key, true) != nil
		if !visit(&k) {
			break
		}
	}
	return it.Err()
}

// countedBytes returns how many bytes a key contributes to the size of its namespace. For a collection, that includes
// the elements that are stored in separate B+tree nodes.
func countedBytes(view engine.View, key []byte, r *keys.Record) (uint64, error) {
	amount, err := keys.AmountOf(key, r)
	if err != nil || !hadNodes(r) {
		return amount.Bytes, err
	}
	sumKey := keys.NodeSumKey(partition.Of(key), r.Collection)
	data, found, err := view.Get(sumKey[:])
	if err != nil || !found {
		return amount.Bytes, err
	}
	if _, data, err = keys.ParseNode(data); err != nil {
		return 0, err
	}
	sum, err := keys.ParseNodeSum(data)
	return amount.Bytes + sum.Bytes, err
}

// SizeOf returns how many keys and bytes the namespace with the given prefix has in this shard. The Machine must have
// loaded its state, and must have no uncommitted batch.
func (m *Machine) SizeOf(prefix []byte) (keys.Amount, error) {
	counters, err := readCounters(m.view, keys.CountersKey(prefix))
	return counters.Total(), err
}
