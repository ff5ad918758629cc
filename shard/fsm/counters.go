package fsm

import (
	"bytes"
	"fmt"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// counters counts this shard's keys and bytes for each Redis database of each namespace (R54).
//
// The counters of one namespace share a record, which exists only while the namespace has keys in this shard. A
// removed namespace thus leaves nothing behind. Only the records in use are in memory.
//
// A background scan counts the data from before the shard had counters, in key order. The cursor is the key that the
// scan has reached.
//
// For a large collection, a keys.NodeSum record holds the total size of the elements in its B+tree nodes. Invariants:
//
//   - A database's counter covers its keys below the cursor. Each key adds keys.AmountOf, plus its NodeSum if any.
//   - A collection has a NodeSum if and only if its key is counted and it has ever had a node.
//   - A NodeSum covers the collection's stored nodes below the cursor. This includes subtrees that an op such as
//     LTRIM has detached, until a Reclaim command deletes them (C8).
//
// counters_write.go maintains these invariants during writes, counters_cursor.go while the cursor advances, and
// split_counters.go in the children of a split.
type counters struct {
	cursor, storedCursor keys.Cursor
	byNamespace          map[string]*namespaceCounters
	// changes lists the changes to the key and byte counters since the last Flush. A rollback uses the list to undo
	// them. During a split, the list is also used to update the counters of the child shards.
	changes []counterChange
}

// namespaceCounters holds the number of keys and bytes that one namespace has in this shard. The numbers include
// writes that are not yet committed to the engine.
type namespaceCounters struct {
	keys.Counters
	key     []byte // the engine key under which the counters are stored
	changed bool
}

// counterChange records a change to the key and byte counts of one Redis database in a namespace. It includes the
// written key's hash, so that a split can pass the change on to the right child.
type counterChange struct {
	namespace *namespaceCounters
	database  int
	hash      partition.Hash
	amount    keys.Amount
}

func (c *counters) load(view engine.View) (err error) {
	c.cursor, err = readCursor(view)
	c.storedCursor = c.cursor
	return err
}

func (c *counters) add(view engine.View, to keys.Counter, hash partition.Hash, a keys.Amount) error {
	if a == (keys.Amount{}) {
		return nil
	}
	n, err := c.of(view, to.Namespace)
	if err != nil {
		return err
	}
	n.Add(to.Database, a)
	n.changed = true
	c.changes = append(c.changes, counterChange{n, to.Database, hash, a})
	return nil
}

func (c *counters) of(view engine.View, namespace []byte) (n *namespaceCounters, err error) {
	if n := c.byNamespace[string(namespace)]; n != nil {
		return n, nil
	}
	n = &namespaceCounters{key: keys.CountersKey(namespace)}
	if n.Counters, err = readCounters(view, n.key); err != nil {
		return nil, err
	}
	if c.byNamespace == nil {
		c.byNamespace = map[string]*namespaceCounters{}
	}
	c.byNamespace[string(namespace)] = n
	return n, nil
}

// rollback undoes the latest changes to the counters, starting at the given index of c.changes.
func (c *counters) rollback(to int) {
	for _, change := range c.changes[to:] {
		change.namespace.Add(change.database, keys.Amount{}.Minus(change.amount))
	}
	clear(c.changes[to:])
	c.changes = c.changes[:to]
}

func (c *counters) flush(b engine.Batch, space engine.Space) {
	for _, change := range c.changes {
		if n := change.namespace; n.changed {
			n.changed = false
			putCounters(b, space, n.key, &n.Counters)
		}
	}
	c.changes = emptied(c.changes)
	if c.cursor != c.storedCursor {
		c.storedCursor = c.cursor
		putCursor(b, space, c.cursor)
	}
}

// shrink frees the cached namespace counters and the slice c.changes if they have grown unusually large. Call it only
// after an engine commit, when the counters can be read back from the engine.
func (c *counters) shrink() {
	if len(c.byNamespace) > usualNamespaces {
		c.byNamespace = nil
	}
	if cap(c.changes) > usualWrites {
		c.changes = nil
	}
}

// IsCounted reports whether the shard's counts of keys and bytes per namespace are complete. They are incomplete
// until the shard has scanned any data that predates the counters. Call IsCounted only after the Machine has applied
// entries.
func (m *Machine) IsCounted() bool { return m.counters.cursor == keys.CountedAll }

// ReadCounters returns how many keys and bytes each requested namespace has in this shard. It may run on any
// goroutine.
//
// The response is empty while the shard is still scanning old data to build its counters. A finished scan never
// starts again, so the counters cannot become incomplete during the call.
func ReadCounters(view getter, r *kvpb.CountersRequest) (*kvpb.CountersResponse, error) {
	cursor, err := readCursor(view)
	if err != nil || cursor != keys.CountedAll {
		return &kvpb.CountersResponse{}, err
	}
	response := &kvpb.CountersResponse{Complete: true, Counters: make([][]byte, len(r.Namespaces))}
	for i, namespace := range r.Namespaces {
		if response.Counters[i], _, err = view.Get(keys.CountersKey(namespace)); err != nil {
			return nil, fmt.Errorf("the counters of %.80q: %w", namespace, err)
		}
	}
	return response, nil
}

// VisitCounters passes each of the given namespaces that has keys in this shard to the callback, with its index.
// The argument holds their [keys.CountersKey] in ascending order. The work follows the shorter of that list and the
// shard's own. Like [ReadCounters], it may run on any goroutine, and visits nothing unless the counters are complete.
func VisitCounters(view engine.FixedView, sorted [][]byte, visit func(int, *keys.Counters)) (complete bool, err error) {
	if cursor, err := readCursor(view); err != nil || cursor != keys.CountedAll || len(sorted) == 0 {
		return cursor == keys.CountedAll, err
	}
	it, err := view.Iterate(sorted[0], kvpb.PrefixEnd(sorted[len(sorted)-1]))
	if err != nil {
		return false, err
	}
	defer it.Close()
	var counters keys.Counters
	it.First()
	for i, key := range sorted {
		isBehind := func() bool { return it.Valid() && bytes.Compare(it.Key(), key) < 0 }
		if isBehind() {
			it.Next()
		}
		if isBehind() {
			it.SeekGE(key)
		}
		if !it.Valid() {
			break
		}
		if !bytes.Equal(it.Key(), key) {
			continue
		}
		if counters, err = keys.ParseCounters(it.Value()); err != nil {
			return false, err
		}
		visit(i, &counters)
	}
	return true, it.Err()
}

func readCursor(from getter) (keys.Cursor, error) {
	value, _, err := from.Get(keys.CountCursor)
	if err != nil {
		return "", err
	}
	return keys.ParseCursor(value)
}

func putCursor(b engine.Batch, space engine.Space, c keys.Cursor) {
	b.Put(space, keys.CountCursor, c.Encode())
}

func readCounters(from getter, key []byte) (keys.Counters, error) {
	value, _, err := from.Get(key)
	if err != nil {
		return keys.Counters{}, err
	}
	return keys.ParseCounters(value)
}

func putCounters(b engine.Batch, space engine.Space, key []byte, c *keys.Counters) {
	if *c == (keys.Counters{}) {
		b.Delete(space, key)
		return
	}
	b.Put(space, key, keys.AppendCounters(make([]byte, 0, 32), c))
}
