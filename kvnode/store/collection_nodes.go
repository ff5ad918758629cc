package store

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"runtime"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// keyReader reads a consistent state of one key: the key's own record, called the head, and the tree nodes of its
// collection (C7).
//
// An iterator would see one moment, but costs as much as many gets, because it makes the engine sort the memtable and
// bypasses the value cache. So a read first tries plain gets on an engine.View, although the applier may commit
// between two of them.
//
// Versions reveal such a commit. A write stamps its version on the head and on each node that it changes, and node
// numbers are never reused. A node that is not newer than the head thus belongs to that head. If a node is newer or
// missing, a write has intervened, and the read starts over. A prune keeps the version, but overwrites no node (C36).
type keyReader struct {
	get   lookup
	key   []byte
	long  bool
	meter opMeter
	// short becomes Stored.Short of the next op.
	short bool

	// These fields describe the key that is being read. setHead sets them.
	record keys.Record
	exists bool // the key has a record, and it has not expired
	hash   partition.Hash
	nodes  int // nodes counts the stored parts of the collection that have been read so far.
}

// lookup reads a key from the engine. The caller owns the returned value.
type lookup func(key []byte) (value []byte, ok bool, err error)

var (
	// errOvertaken says that a write seems to have changed a collection during a read. A large collection is stored
	// as a root record and further nodes. The read has loaded the root, and then found a node that is missing or
	// newer than the root.
	errOvertaken = errors.New("it is missing, or newer than its collection")
	// errLong aborts a slow read of a collection, so that the read does not delay the gets in its batch. A read counts
	// as slow if it needs much memory, or more than shortReadNodes nodes.
	errLong = errors.New("the read takes many nodes")
)

// readKey calls "read" with a reader for the key. If a concurrent write changes the key's collection meanwhile,
// readKey calls "read" again. The caller must use only the results of the last call.
func (r *Request) readKey(key []byte, read func(*keyReader) error) error {
	k := keyReader{get: lookupInView(r.read.View), key: key, long: r.long, meter: opMeter{request: r}}
	for range 2 {
		err := k.readView(r.read.View, r.at, read)
		if !errors.Is(err, errOvertaken) {
			return err
		}
		r.store.metrics.collections.rereads.Inc()
		// If the read is long, a retry would probably meet another concurrent write. Read from a fixed view instead.
		if k.nodes > shortReadNodes {
			break
		}
	}
	return k.readFixedView(r.read.View, r.at, read)
}

// lookupInView returns a lookup that reads from a view. It uses GetMany, because that method consults the value
// cache.
func lookupInView(view engine.View) lookup {
	return func(key []byte) (value []byte, ok bool, err error) {
		err = view.GetMany([][]byte{key}, func(_ int, found []byte, exists bool) { value, ok = bytes.Clone(found), exists })
		return value, ok, err
	}
}

var errAbsent = errors.New("the seek has passed its key")

// lookupInIterator replaces the iterator's function for progress, so that the seek for an absent key ends among the
// deleted keys behind it.
func lookupInIterator(it engine.Iterator) lookup {
	var wanted []byte
	it.OnProgress(func(at []byte) error {
		if !bytes.Equal(at, wanted) {
			return errAbsent
		}
		return nil
	})
	return func(key []byte) ([]byte, bool, error) {
		wanted = key
		if !it.SeekGE(key) || !bytes.Equal(it.Key(), key) {
			if err := it.Err(); !errors.Is(err, errAbsent) {
				return nil, false, err
			}
			return nil, false, nil
		}
		return bytes.Clone(it.Value()), true, nil
	}
}

// readView reads the key with plain gets. A string of one record may have megabytes, so "read" uses it in the engine's
// memory, and must copy what it keeps.
func (k *keyReader) readView(view engine.View, at readTime, read func(*keyReader) error) error {
	var failure error
	isHead := false
	err := view.GetMany([][]byte{keys.AppendData(nil, k.key)}, func(_ int, value []byte, ok bool) {
		failure = k.setHead(value, ok, at)
		isHead = k.record.IsHead()
		if isHead {
			k.record.Value = bytes.Clone(k.record.Value)
		} else if failure == nil {
			failure = read(k)
		}
	})
	if err := cmp.Or(err, failure); err != nil || !isHead {
		return err
	}
	return read(k)
}

// readFixedView reads the key through one iterator, so that concurrent writes cannot disturb the read. A large
// collection is stored as several records. If these records are inconsistent even here, the data is corrupt.
func (k *keyReader) readFixedView(from engine.FixedView, at readTime, read func(*keyReader) error) error {
	it, err := from.Iterate(nil, nil)
	if err != nil {
		return err
	}
	defer it.Close()
	k.get = lookupInIterator(it)
	if err := k.readHead(at); err != nil {
		return err
	}
	return read(k)
}

func (k *keyReader) readHead(at readTime) error {
	value, ok, err := k.get(keys.AppendData(nil, k.key))
	if err != nil {
		return err
	}
	return k.setHead(value, ok, at)
}

func (k *keyReader) setHead(value []byte, ok bool, at readTime) (err error) {
	*k = keyReader{get: k.get, key: k.key, long: k.long, meter: opMeter{request: k.meter.request}}
	if !ok {
		return nil
	}
	if k.record, err = keys.ParseRecord(value); err != nil {
		return err
	}
	if err := at.check(k.key, &k.record); err != nil {
		return err
	}
	k.exists, k.hash = !k.record.Expired(at.shard), partition.Of(k.key)
	return nil
}

// run computes the result of an op on the key's collection. It writes nothing, even if the op is a write. The op
// loads the stored data through "nodes", which is k or a wrapper around k.
func (k *keyReader) run(op *collection.Op, encoded []byte, nodes collection.Nodes, nowMs uint64) (collection.Result, error) {
	k.meter.key, k.meter.op = k.key, encoded
	result, err := collection.Run(op, k.stored(nodes, nowMs))
	if err == nil {
		k.meter.finish()
	}
	return result, err
}

func (k *keyReader) stored(nodes collection.Nodes, nowMs uint64) collection.Stored {
	if !k.exists {
		return collection.Stored{Now: nowMs}
	}
	return collection.Stored{Exists: true, Type: k.record.Type, Body: k.record.Value, Nodes: nodes, Now: nowMs, Meter: &k.meter, Short: k.short}
}

// Node reads one node. It implements collection.Nodes.
func (k *keyReader) Node(number uint64) ([]byte, error) {
	k.nodes++
	k.meter.request.reader.Advance()
	if !k.long && (k.nodes > shortReadNodes || k.meter.peak > smallReplyBytes) {
		return nil, errLong
	}
	key := keys.NodeKey(k.hash, k.record.Collection, number)
	value, ok, err := k.get(key[:])
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, k.overtaken(number)
	}
	k.shareCore(len(value))
	version, data, err := keys.ParseNode(value)
	if err == nil && version > k.record.Version {
		return nil, k.overtaken(number)
	}
	return data, err
}

// shareCore lets other goroutines run each time a long read has loaded readYieldBytes of a collection. Without it, Go
// would let each reader run for 10 ms. A store may have 16 readers on one core, and Raft's heartbeats would wait
// behind all of them.
func (k *keyReader) shareCore(nodeBytes int) {
	r := k.meter.request
	r.bytesSinceYield += nodeBytes
	if k.long && r.bytesSinceYield >= readYieldBytes {
		r.bytesSinceYield = 0
		runtime.Gosched()
	}
}

func (k *keyReader) overtaken(number uint64) error {
	return fmt.Errorf("node %d of collection %d: %w", number, k.record.Collection, errOvertaken)
}
