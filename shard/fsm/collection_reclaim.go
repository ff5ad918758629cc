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

// Large parts of collections are deleted in two steps (C8). First, the client's write detaches subtrees from the
// collection's B+tree, and lists them in a garbage record. Later, the leader finds that record and proposes Reclaim
// commands. Each command deletes a limited number of nodes. Because the commands go through the log, all replicas
// delete the same nodes at the same entry.
//
// Clients cannot see detached nodes. Reclaim therefore needs no lock, uses no version and is not reported to watches.

// discard schedules subtrees of a collection's B+tree for deletion. "numbers" identifies their root nodes. The
// numbers are stored in a garbage record, which a later Reclaim command processes.
//
// A node that stores a single large value has no children. If the list has only a few nodes, all of this kind, they
// are deleted immediately.
func (m *Machine) discard(hash partition.Hash, id uint64, numbers []uint64) {
	if len(numbers) == 0 {
		return
	}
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

// TakeGarbage reports whether Flush has stored new garbage since the last call. The result tells the store that a
// cleanup (a Reclaim command) is needed.
func (m *Machine) TakeGarbage() bool {
	flushed := m.trees.newGarbage
	m.trees.newGarbage = false
	return flushed
}

// NodesWritten counts the writes of nodes. It is local to this machine.
func (m *Machine) NodesWritten() uint64 { return m.trees.written }

// Reclaim builds a command that deletes the unused B+tree nodes of collections. The shard stores lists of such nodes,
// and "garbage" holds the engine keys of the lists to process, in order. It must hold at least one key, and at most
// command.MaxReclaim. The command's outcome counts the deleted nodes and the finished lists.
func Reclaim(garbage []keys.TreeKey) command.Command {
	c := command.Command{Kind: command.Reclaim, Value: make([]byte, 0, len(garbage)*keys.TreeKeyBytes)}
	for i := range garbage {
		c.Value = append(c.Value, garbage[i][:]...)
	}
	return c
}

// reclaim applies a Reclaim command. The shard stores lists of the B+tree nodes that collections no longer use. The
// command names some of these lists, and reclaim deletes the nodes in them. A missing list counts as done, because an
// earlier leader's Reclaim may already have processed it.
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

// reclaimRecord works through one stored list of a collection's unused B+tree nodes. It deletes the last node in the
// list, adds that node's children to the list, and repeats. This depth-first order keeps the list short. Once
// *deleted reaches command.MaxReclaim, it stores the rest of the list for a later command.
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

// deleteNode deletes an unused node, and returns the node's children. A missing node is not an error, because its data
// is no longer needed.
//
// The shard stores the size of each large collection (keys.NodeSum). If that size includes the node, deleteNode adds
// the node's bytes to *counted. The caller must subtract *counted from the stored size.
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
	if err := m.pauses.count(data); err != nil {
		return nil, err
	}
	if m.counters.cursor.HasPassed(key) {
		// The error can be ignored, because tree.Children below also fails on a malformed node.
		bytes, _ := collection.NodeBytes(number, data)
		*counted += bytes
	}
	return tree.Children(data)
}
