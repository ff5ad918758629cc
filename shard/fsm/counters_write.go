package fsm

import (
	"cmp"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// counting groups the methods that keep each namespace's count of keys and bytes up to date.
//
// They also record the size of each large collection, in a keys.NodeSum. That record is stored as an extra B+tree
// node, so it needs no special code for rollbacks, caching or splits.
type counting struct{ m *Machine }

// Each namespace has counters for its keys and its bytes. The method "write" updates them for one change to a key.
// Call it just before the change is buffered.
func (t counting) write(c *effect.Change) error {
	if c.Op != nil && c.Op.From != nil && hadNodes(&c.Record) {
		if err := t.rename(c); err != nil {
			return err
		}
	}
	counter, counted := t.m.counters.cursor.CounterOf(c.Key)
	if !counted {
		return nil
	}
	var next *keys.Record
	if !c.Deleted {
		next = &c.Record
	}
	before, badBefore := keys.AmountOf(c.Key, c.Replaced)
	after, badAfter := keys.AmountOf(c.Key, next)
	hash := partition.Of(c.Key)
	if err := cmp.Or(badBefore, badAfter, t.add(counter, hash, after.Minus(before))); err != nil {
		return err
	}
	if old := c.Replaced; hadNodes(old) && old.Collection != c.Record.Collection && !c.Renamed {
		if _, err := t.dropSum(keys.NodeSumKey(hash, old.Collection)); err != nil {
			return err
		}
	}
	if c.Op != nil && c.Op.From == nil && hadNodes(next) {
		return t.writeNodes(c, counter, hash)
	}
	return nil
}

func hadNodes(r *keys.Record) bool { return r.IsCollection() && collection.HadNodes(r.Value) }

func (t counting) add(to keys.Counter, hash partition.Hash, a keys.Amount) error {
	return t.m.counters.add(t.m.view, to, hash, a)
}

// The method "omitted" subtracts the length of a deleted string from its namespace's byte counter. Normally
// counting.write does that. But a range deletion does not keep the old values in memory, so counting.write sees a
// length of zero.
func (t counting) omitted(key []byte, bytes int) error {
	counter, counted := t.m.counters.cursor.CounterOf(key)
	if !counted {
		return nil
	}
	return t.add(counter, partition.Of(key), keys.Amount{Bytes: -uint64(bytes)})
}

// writeNodes updates the recorded sizes after an op has written or deleted nodes. It computes the net change in bytes.
// It applies this change both to the collection's size (keys.NodeSum) and to the namespace's byte counter.
func (t counting) writeNodes(c *effect.Change, counter keys.Counter, hash partition.Hash) error {
	id := cmp.Or(c.Record.Collection, t.m.state.Version()+1)
	var grown uint64
	for i, node := range c.Op.Written {
		if err := t.m.pauses.amongNodes(i); err != nil {
			return err
		}
		bytes, err := t.growth(hash, id, node)
		if err != nil {
			return err
		}
		grown += bytes
	}
	for _, number := range c.Op.Freed {
		bytes, err := t.growth(hash, id, tree.Node{Number: number})
		if err != nil {
			return err
		}
		grown += bytes
	}
	// The scan skips all nodes of a draft, which has no sum. So it has passed either all of them or none.
	if d := c.Op.Draft; d != nil && t.m.counters.cursor.HasPassed(keys.NodeSumKey(hash, id)) {
		grown += d.NodeBytes
	}
	if c.Op.Created || !hadNodes(c.Replaced) {
		return t.createSum(keys.NodeSumKey(hash, id), keys.NodeSum{Counter: counter, Bytes: grown})
	}
	return t.addToSum(keys.NodeSumKey(hash, id), grown)
}

// growth returns how many bytes the write of one B+tree node adds to its collection's size (keys.NodeSum). A negative
// result wraps around. "next" is the node's new content. For a deletion, next.Data is empty.
func (t counting) growth(hash partition.Hash, id uint64, next tree.Node) (uint64, error) {
	key := keys.NodeKey(hash, id, next.Number)
	if !t.m.counters.cursor.HasPassed(key) {
		return 0, nil
	}
	return t.m.nodeGrowth(key, next)
}

// nodeGrowth is like counting.growth, wherever the scan's cursor is.
func (m *Machine) nodeGrowth(key keys.TreeKey, next tree.Node) (uint64, error) {
	if tree.IsValue(next.Number) {
		return 0, nil
	}
	stored, _, err := m.readTree(key, false)
	before, badBefore := collection.NodeBytes(next.Number, stored)
	after, badAfter := collection.NodeBytes(next.Number, next.Data)
	return after - before, cmp.Or(err, badBefore, badAfter)
}

// rename updates the byte counters for a renamed collection. Each Redis database of a namespace has its own counter.
// The size of the collection's B+tree nodes moves from the old key's database to the new key's database.
func (t counting) rename(c *effect.Change) (err error) {
	cursor := t.m.counters.cursor
	key := keys.NodeSumKey(partition.Of(c.Key), c.Record.Collection)
	_, wasCounted := cursor.CounterOf(c.Op.From)
	counter, counted := cursor.CounterOf(c.Key)
	var bytes uint64
	switch {
	case wasCounted:
		bytes, err = t.dropSum(key)
	case counted:
		bytes, err = t.measure(key)
	}
	if err != nil || !counted {
		return err
	}
	return t.createSum(key, keys.NodeSum{Counter: counter, Bytes: bytes})
}

// reclaimed is called after unused B+tree nodes of a collection were deleted. It reduces the collection's recorded
// size (keys.NodeSum) by the given bytes. If the whole collection was deleted, it has no recorded size any more, and
// nothing happens.
func (t counting) reclaimed(hash partition.Hash, id, bytes uint64) error {
	return t.addToSum(keys.NodeSumKey(hash, id), -bytes)
}

func (t counting) readSum(key keys.TreeKey) (s keys.NodeSum, found bool, err error) {
	data, found, err := t.m.readTree(key, true)
	if err != nil || !found {
		return s, false, err
	}
	s, err = keys.ParseNodeSum(data)
	return s, err == nil, err
}

func (t counting) createSum(key keys.TreeKey, s keys.NodeSum) error {
	return t.stageSum(key, s, s.Bytes)
}

// addToSum adds bytes to the record of a collection's size (keys.NodeSum), and to its namespace's counter. It does
// nothing if the collection has no such record.
func (t counting) addToSum(key keys.TreeKey, bytes uint64) error {
	if bytes == 0 {
		return nil
	}
	s, found, err := t.readSum(key)
	if !found {
		return err
	}
	s.Bytes += bytes
	return t.stageSum(key, s, bytes)
}

func (t counting) stageSum(key keys.TreeKey, s keys.NodeSum, added uint64) error {
	t.m.trees.add(treeChange{key: key, data: keys.AppendNodeSum(nil, s)})
	hash, _ := key.Owner()
	return t.add(s.Counter, hash, keys.Amount{Bytes: added})
}

// dropSum deletes the record of a collection's size (keys.NodeSum). It subtracts that size from the namespace's
// counter, and returns the size.
func (t counting) dropSum(key keys.TreeKey) (uint64, error) {
	s, found, err := t.readSum(key)
	if !found {
		return 0, err
	}
	t.m.trees.add(treeChange{key: key, deleted: true})
	hash, _ := key.Owner()
	return s.Bytes, t.add(s.Counter, hash, keys.Amount{Bytes: -s.Bytes})
}
