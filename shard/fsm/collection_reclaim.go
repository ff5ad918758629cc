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

// Deleting a collection, or a long range of one, takes constant time: the write only lists the subtrees
// that it has cut off in a garbage record (C8). The leader finds these records and proposes Reclaim, which
// deletes a bounded number of nodes. All replicas thus delete the same nodes at the same entry.
//
// No head leads to garbage, so Reclaim needs no lock, takes no version and is no change for watches.

// discard lists subtrees of a collection as garbage, under the version of the newest write.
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

// reclaimRecord deletes nodes of one record until their count reaches the limit, and stores the rest of the
// list. It goes depth first, so the list grows by no more than the children along one path.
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

// deleteNode deletes an unreachable node and returns its children. It adds the node's share of the collection's
// NodeSum to *counted. A missing node is not an error that stops the store, because no client could ask for its data.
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
		bytes, _ := collection.NodeBytes(number, data) // Children reports a malformed node
		*counted += bytes
	}
	return tree.Children(data)
}
