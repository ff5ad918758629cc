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

// A shard whose data is older than the counters counts that data while it serves (R55). Its leader proposes
// Count, which advances a cursor over a bounded number of records: first the keys of namespaces, then the nodes
// of their collections. A write changes the counters only for records below the cursor.
//
// Only records that exist decide where a step ends, so all replicas end it at the same key (R38).

// advance applies a Count command. The argument budget is about how many bytes of records to count.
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

// countFunc counts the record under an engine key. It returns the bytes to charge to the Count command's budget, and
// the key at which counting continues. The charge is zero if the open batch has deleted the record.
type countFunc func(key []byte) (cost int, next []byte, err error)

// advanceOver counts the records of a range and moves the cursor past them. It stops early when *budget is used up.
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

// countNode is the countFunc for tree nodes. If the node's collection is not counted, countNode skips all further
// nodes of that collection.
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

// readNodeBytes returns the bytes that a node adds to its collection's NodeSum. It also returns how much of the
// Count's budget the read has used (see countFunc).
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

// measure computes the keys.NodeSum of a collection that is renamed from an uncounted key to a counted key. It reads
// all of the collection's nodes that lie below the counting cursor.
//
// That read is rare. No node is below the cursor until all keys are counted. After that, measure is called only for a
// rename from outside all namespaces into a namespace, which no client of a cluster with namespaces can ask for.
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

// endOfNodes returns the first engine key after all nodes of a collection. The argument is the key of the
// collection's NodeSum.
func endOfNodes(sum keys.TreeKey) []byte { return kvpb.PrefixEnd(sum[:keys.TreeKeyBytes-8]) }

// keyWalk iterates in order over the engine keys of a range. It merges the keys in the engine with those that the
// open batch has written. It also returns keys that the batch has deleted.
type keyWalk struct {
	stored  engine.Iterator
	written [][]byte // the keys that the open batch has written, sorted
}

// walkKeys begins a walk over user keys or nodes. The caller must close the iterator keyWalk.stored.
func (m *Machine) walkKeys(lower, upper []byte) (*keyWalk, error) {
	it, err := m.view.Iterate(lower, upper)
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
		it.Next() // usually enough, and cheaper than a seek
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
