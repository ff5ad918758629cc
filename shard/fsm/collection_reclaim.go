package fsm

import (
	"slices"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// Deleting a collection, or a long range of its elements, takes constant time. The write only cuts off subtrees, and
// lists them in a garbage record (C8). The leader finds these records and proposes Reclaim, which deletes a bounded
// number of nodes. All replicas thus delete the same nodes at the same entry.
//
// No collection refers to garbage nodes any more. Reclaim therefore needs no lock, consumes no version and is not
// reported to watches.

// discard lists subtrees of a collection in a garbage record, under the version of the newest write. If the subtrees
// are only a few nodes that cannot have children, it deletes them at once instead.
func (m *Machine) discard(key []byte, id uint64, numbers []uint64) {
	if len(numbers) == 0 {
		return
	}
	hash := partition.Of(key)
	if len(numbers) > fewValues || slices.ContainsFunc(numbers, mayHaveChildren) {
		list := keys.GarbageList{SinceMs: m.state.Time, Numbers: numbers}
		m.trees.add(treeChange{key: keys.GarbageKey(m.state.Version(), hash, id), data: keys.AppendGarbage(nil, list)})
		return
	}
	for _, number := range numbers {
		m.trees.add(treeChange{key: keys.NodeKey(hash, id, number), deleted: true})
	}
}

func mayHaveChildren(number uint64) bool { return !tree.IsValue(number) }

// TakeGarbage reports whether a garbage record has been flushed since the last call.
func (m *Machine) TakeGarbage() bool {
	flushed := m.trees.newGarbage
	m.trees.newGarbage = false
	return flushed
}

// Reclaim returns the command that deletes the nodes listed in some garbage records, in the given order. There must
// be 1 to command.MaxReclaim records. The command's outcome says how many nodes it has deleted, and how many records
// from the start of the list it has finished.
func Reclaim(garbage []keys.TreeKey) command.Command {
	c := command.Command{Kind: command.Reclaim, Value: make([]byte, 0, len(garbage)*keys.TreeKeyBytes)}
	for i := range garbage {
		c.Value = append(c.Value, garbage[i][:]...)
	}
	return c
}

// reclaim applies a Reclaim command. A garbage record that does not exist counts as done, because an earlier leader
// may have proposed a Reclaim for the same record.
func (m *Machine) reclaim(c *command.Command) (effect.Outcome, error) {
	out := effect.Outcome{Applied: true}
	for named := range slices.Chunk(c.Value, keys.TreeKeyBytes) {
		key, ok := keys.ParseTreeKey(named)
		if !ok || !keys.Garbage.Has(named) || out.Deleted == command.MaxReclaim {
			break
		}
		done, err := m.reclaimRecord(key, &out.Deleted)
		if err != nil || !done {
			return out, err
		}
		out.Length++
	}
	return out, nil
}

// reclaimRecord deletes the subtrees that one garbage record lists, until *deleted reaches command.MaxReclaim. It
// stores the remaining subtrees in the record. The deletion goes depth first, so the list grows by no more than the
// children along one path.
func (m *Machine) reclaimRecord(key keys.TreeKey, deleted *uint32) (done bool, err error) {
	value, found, err := m.readTree(key, false)
	if err != nil || !found {
		return true, err
	}
	list, err := keys.ParseGarbage(value)
	if err != nil {
		return false, err
	}
	hash, id := key.Owner()
	var counted uint64
	for ; len(list.Numbers) > 0 && *deleted < command.MaxReclaim; *deleted++ {
		last := len(list.Numbers) - 1
		children, err := m.deleteNode(hash, id, list.Numbers[last], &counted)
		if err != nil {
			return false, err
		}
		list.Numbers = append(list.Numbers[:last], children...)
	}
	if err := (counting{m}).reclaimed(hash, id, counted); err != nil {
		return false, err
	}
	if len(list.Numbers) > 0 {
		m.trees.add(treeChange{key: key, data: keys.AppendGarbage(nil, list)})
		return false, nil
	}
	m.trees.add(treeChange{key: key, deleted: true})
	return true, nil
}

// deleteNode deletes an unreachable node and returns its children. It adds to *counted the bytes that the node
// contributed to the collection's size (keys.NodeSum). A missing node is not an error, because no client can ask for
// its data any more.
func (m *Machine) deleteNode(hash partition.Hash, id, number uint64, counted *uint64) (children []uint64, err error) {
	key := keys.NodeKey(hash, id, number)
	var data []byte
	var found bool
	if mayHaveChildren(number) {
		data, found, err = m.readTree(key, false)
	}
	m.trees.add(treeChange{key: key, deleted: true})
	if err != nil || !found {
		return nil, err
	}
	if m.counters.cursor.HasPassed(key) {
		bytes, _ := collection.NodeBytes(number, data) // tree.Children below reports a malformed node
		*counted += bytes
	}
	return tree.Children(data)
}
