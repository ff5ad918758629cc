package fsm

import (
	"fmt"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// counters counts the keys and bytes of each database of each namespace (R54).
//
// The space has one record of counters for each namespace with keys in this shard, and none for any other namespace.
// So there are never more such records than keys, and a removed namespace leaves nothing behind. Only the records in
// use are in memory.
//
// The field cursor says how far the shard's data has been counted. Invariants:
//
//   - A counter is the sum of keys.AmountOf over its user keys below the cursor, plus the NodeSums of its
//     collections.
//   - A collection has a keys.NodeSum record exactly if its key is counted and it has ever had a node.
//   - A NodeSum holds the size of the collection's stored nodes below the cursor. A trim does not read the subtrees
//     that it cuts off (C8), so their bytes stay counted until Reclaim deletes them.
//
// counters_write.go maintains these invariants during writes, counters_cursor.go while the cursor advances, and
// split_counters.go in the children of a split.
type counters struct {
	cursor, storedCursor keys.Cursor
	byNamespace          map[string]*namespaceCounters
	// changes lists the changes to counters since the last Flush. A rollback uses the list to undo them. During a
	// split, the list is also used to update the counters of the children.
	changes []counterChange
}

// namespaceCounters holds the counters of one namespace, including the changes of the open batch.
type namespaceCounters struct {
	keys.Counters
	key     []byte // the engine key under which the counters are stored
	changed bool
}

// counterChange records an amount that was added to one database's counter, and the hash of the keys that caused the
// change.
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

// rollback undoes the changes from a position on.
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

// shrink bounds the counters that stay in memory. Call it after a commit, when the engine has all of them.
func (c *counters) shrink() {
	if len(c.byNamespace) > usualNamespaces {
		c.byNamespace = nil
	}
	if cap(c.changes) > usualWrites {
		c.changes = nil
	}
}

// IsCounted reports whether the counters include all of the shard's data. It may be called only after the machine has
// applied a run of entries.
func (m *Machine) IsCounted() bool { return m.counters.cursor == keys.CountedAll }

// ReadCounters answers a request for counters from a view. It may run on any goroutine. It returns counters only if
// the stored cursor says that all data is counted. That check stays valid during the following reads, because
// complete counters never become incomplete again.
func ReadCounters(view engine.View, r *kvpb.CountersRequest) (*kvpb.CountersResponse, error) {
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
