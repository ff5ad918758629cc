package fsm

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// A shard counts the keys and bytes of each namespace. Data that predates these counters is added by a scan, while
// the shard keeps serving requests (R55).
//
// The leader drives the scan by proposing Count commands. Each command moves a cursor over a limited number of
// records. The scan visits the keys of all namespaces first, and then the B+tree nodes of collections. A write
// updates the counters only if the cursor has already passed its record.
//
// All replicas must stop each Count command at the same key (R38). A replica may still come across a deleted record,
// if the deletion has not reached its engine yet. Such records therefore do not count towards the command's limit.

// advance applies a Count command. A series of these commands scans a shard's existing data, to build the key and
// byte counters of its namespaces. Each continues the scan for about "budget" bytes.
func (t counting) advance(budget int) error {
	for _, r := range keyspace.NamespaceRanges() {
		lower, upper := keys.DataBounds(r.Start, r.End)
		if err := t.advanceOver(lower, upper, &budget, t.countKey); err != nil {
			return err
		}
	}
	lower, upper := keys.Nodes.Bounds()
	return t.advanceOver(lower, upper, &budget, t.countNode)
}

// countFunc is one step of the scan. It reads and counts the record with the given engine key. It returns the cost of
// the read in bytes, and the key at which the scan continues. The cost is zero if a buffered write has deleted the
// record.
type countFunc func(key []byte) (cost int, next []byte, err error)

// advanceOver continues the scan. It visits the records in [lower, upper), starting at counters.cursor, and advances
// that cursor. *budget is the number of bytes that it may still read, and shrinks with each record.
func (t counting) advanceOver(lower, upper []byte, budget *int, count countFunc) error {
	cursor := &t.m.counters.cursor
	if *budget <= 0 || *cursor >= keys.Cursor(upper) {
		return nil
	}
	from := []byte(max(*cursor, keys.Cursor(lower)))
	walk, err := t.m.walkKeys(from, upper)
	if err != nil {
		return err
	}
	defer walk.stored.Close()
	for *budget > 0 {
		key := walk.seek(from)
		if key == nil {
			from = upper
			break
		}
		var cost int
		if cost, from, err = count(key); err != nil {
			return err
		}
		*budget -= cost
	}
	*cursor = keys.Cursor(from)
	return walk.stored.Err()
}

func (t counting) countKey(engineKey []byte) (cost int, next []byte, err error) {
	key, next := keys.UserKey(engineKey), keyAfter(engineKey)
	r, err := t.m.read(key)
	if err != nil || r == nil {
		return 0, next, err
	}
	cost = max(len(r.Value), minCountedBytes)
	counter, inNamespace := keys.CounterOf(key)
	if !inNamespace {
		return cost, next, nil
	}
	amount, err := keys.AmountOf(key, r)
	if err == nil {
		err = t.add(counter, partition.Of(key), amount)
	}
	if err == nil && hadNodes(r) {
		err = t.createSum(keys.NodeSumKey(partition.Of(key), r.Collection), keys.NodeSum{Counter: counter})
	}
	return cost, next, err
}

// countNode adds the size of one B+tree node to the recorded size of its collection (keys.NodeSum). If the collection
// was deleted or belongs to no namespace, it has no recorded size, and countNode skips all its nodes.
func (t counting) countNode(engineKey []byte) (cost int, next []byte, err error) {
	node, _ := keys.ParseTreeKey(engineKey)
	size, cost, err := t.readNodeBytes(node)
	if err != nil || cost == 0 {
		return 0, keyAfter(engineKey), err
	}
	sum := keys.NodeSumKey(node.Owner())
	if _, counted, err := t.readSum(sum); !counted {
		return cost, endOfNodes(sum), err
	}
	return cost, keyAfter(engineKey), t.addToSum(sum, size)
}

// readNodeBytes reads a node of a collection's B+tree. It returns how many bytes the node adds to the collection's
// size. It also returns the cost of the read, which is the node's length but at least minCountedBytes.
func (t counting) readNodeBytes(node keys.TreeKey) (size uint64, cost int, err error) {
	data, found, err := t.m.readTree(node, false)
	if err != nil || !found {
		return 0, 0, err
	}
	if !node.IsNodeSum() {
		size, err = collection.NodeBytes(node.Number(), data)
	}
	return size, max(len(data), minCountedBytes), err
}

// measure adds up the sizes of a collection's B+tree nodes. A rename needs this if the new key counts towards a
// namespace's size, and the old key did not.
//
// Namespace sizes are first computed by a background scan, which visits all keys and then all nodes. measure skips
// the nodes that this scan has yet to count.
//
// So measure rarely reads anything. By the time the scan reaches the nodes, only keys outside all namespaces are
// uncounted. Clients cannot rename those in a cluster with namespaces.
func (t counting) measure(sum keys.TreeKey) (total uint64, err error) {
	upper := []byte(min(t.m.counters.cursor, keys.Cursor(endOfNodes(sum))))
	if bytes.Compare(upper, sum[:]) <= 0 {
		return 0, nil
	}
	walk, err := t.m.walkKeys(sum[:], upper)
	if err != nil {
		return 0, err
	}
	defer walk.stored.Close()
	for key := walk.seek(sum[:]); key != nil; key = walk.seek(keyAfter(key)) {
		node, _ := keys.ParseTreeKey(key)
		size, _, err := t.readNodeBytes(node)
		if err == nil {
			err = t.m.pauses.count(nil)
		}
		if err != nil {
			return 0, err
		}
		total += size
	}
	return total, walk.stored.Err()
}

func keyAfter(key []byte) []byte { return slices.Concat(key, []byte{0}) }

// endOfNodes returns the first engine key after all tree nodes of a collection. The argument is the key of the
// collection's size record (keys.NodeSum), which has the same prefix as the keys of the nodes.
func endOfNodes(sum keys.TreeKey) []byte { return kvpb.PrefixEnd(sum[:keys.TreeKeyBytes-8]) }

// keyWalk iterates in order over a range of engine keys. It merges the stored keys with the keys of buffered writes,
// which the engine does not have yet. It does not filter out keys with a buffered deletion, so the caller must check
// that each key exists.
type keyWalk struct {
	stored  engine.Iterator
	written [][]byte // The slice "written" holds the sorted keys of the writes that are not yet committed to the engine.
}

// walkKeys starts an iteration over the engine keys in [lower, upper). It includes the user keys and collection nodes
// that the current batch has written. The caller must close keyWalk.stored.
func (m *Machine) walkKeys(lower, upper []byte) (*keyWalk, error) {
	it, err := m.Iterate(lower, upper)
	if err != nil {
		return nil, err
	}
	it.First()
	w := &keyWalk{stored: it}
	add := func(key []byte) {
		if bytes.Compare(lower, key) <= 0 && bytes.Compare(key, upper) < 0 {
			w.written = append(w.written, bytes.Clone(key))
		}
	}
	for i := range m.overlay.written {
		add(keys.AppendData(nil, m.overlay.written[i].key))
	}
	for i := range m.trees.changes {
		add(m.trees.changes[i].key[:])
	}
	slices.SortFunc(w.written, bytes.Compare)
	return w, nil
}

// seek returns the first key at or after the given key, or nil. The argument must not decrease between calls.
func (w *keyWalk) seek(from []byte) []byte {
	it := w.stored
	isBehind := func() bool { return it.Valid() && bytes.Compare(it.Key(), from) < 0 }
	if isBehind() {
		it.Next() // try one step before seeking; that is cheaper, and usually enough
	}
	if isBehind() {
		it.SeekGE(from)
	}
	for len(w.written) > 0 && bytes.Compare(w.written[0], from) < 0 {
		w.written = w.written[1:]
	}
	switch {
	case it.Valid() && (len(w.written) == 0 || bytes.Compare(it.Key(), w.written[0]) < 0):
		return bytes.Clone(it.Key())
	case len(w.written) > 0:
		return w.written[0]
	}
	return nil
}
