package store

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// keyReader reads one key and the nodes of its collection, as they were at one moment (C7).
//
// A view is not a snapshot: the applier may commit between two of its gets. An iterator is a snapshot, but costs
// as much as many gets, because it makes the engine sort the memtable and bypasses the value cache. So a reader
// tries the view first. A write gives its version to the collection's head and to each node that it changes, and
// node numbers are never reused. A node that is not newer than the head thus belongs to that head. If a node is
// newer or missing, a write has overtaken the read, and the read starts over.
type keyReader struct {
	get   lookup
	key   []byte
	long  bool
	meter opMeter

	// Set by readHead.
	record keys.Record
	exists bool // the key has a record, and it has not expired
	hash   partition.Hash
	nodes  int // the number of nodes read so far
}

// lookup returns the value of an engine key, which the caller then owns.
type lookup func(key []byte) (value []byte, ok bool, err error)

var (
	// errOvertaken says that a collection's node is missing or newer than the head record that was read, as happens
	// after a concurrent write.
	errOvertaken = errors.New("it is missing, or newer than its collection")
	// errLong says that a read needs more than shortReadNodes nodes, or needs large nodes.
	errLong = errors.New("the read takes many nodes")
)

// readKey calls the read function, and repeats the call if a concurrent write has changed the collection. Only the
// last call counts.
func (r *Request) readKey(key []byte, read func(*keyReader) error) error {
	k := keyReader{get: lookupInView(r.read.View), key: key, long: r.long, meter: opMeter{request: r}}
	for range 2 {
		err := k.read(r.at, read)
		if !errors.Is(err, errOvertaken) {
			return err
		}
		r.store.metrics.collections.rereads.Inc()
		if k.nodes > shortReadNodes { // A read this long would probably meet another concurrent write.
			break
		}
	}
	return k.readSnapshot(r.read.View, r.at, read)
}

// lookupInView returns a lookup that reads from a view. It uses GetMany, because that method consults the value
// cache.
func lookupInView(view engine.View) lookup {
	return func(key []byte) (value []byte, ok bool, err error) {
		err = view.GetMany([][]byte{key}, func(_ int, found []byte, exists bool) { value, ok = bytes.Clone(found), exists })
		return value, ok, err
	}
}

// readSnapshot reads through one iterator, which sees no concurrent writes. Here errOvertaken therefore means that
// the data is damaged.
func (k *keyReader) readSnapshot(from engine.Snapshot, at readTime, read func(*keyReader) error) error {
	it, err := from.Iterate(nil, nil)
	if err != nil {
		return err
	}
	defer it.Close()
	k.get = func(key []byte) ([]byte, bool, error) {
		if !it.SeekGE(key) || !bytes.Equal(it.Key(), key) {
			return nil, false, it.Err()
		}
		return bytes.Clone(it.Value()), true, nil
	}
	return k.read(at, read)
}

func (k *keyReader) read(at readTime, read func(*keyReader) error) error {
	if err := k.readHead(at); err != nil {
		return err
	}
	return read(k)
}

func (k *keyReader) readHead(at readTime) error {
	*k = keyReader{get: k.get, key: k.key, long: k.long, meter: opMeter{request: k.meter.request}}
	value, ok, err := k.get(keys.AppendData(nil, k.key))
	if err != nil || !ok {
		return err
	}
	if k.record, err = keys.ParseRecord(value); err != nil {
		return err
	}
	if at.undecided(&k.record) {
		return errUndecided
	}
	k.exists, k.hash = !k.record.Expired(at.shard), partition.Of(k.key)
	return nil
}

// run runs an op, and stores none of the op's changes. The op reads through the argument nodes, which is this
// keyReader or a wrapper of it.
func (k *keyReader) run(op *collection.Op, encoded []byte, nodes collection.Nodes, nowMs uint64) (collection.Result, error) {
	if !k.exists {
		return collection.Run(op, collection.Stored{Now: nowMs})
	}
	k.meter.key, k.meter.op = k.key, encoded
	result, err := collection.Run(op, collection.Stored{Exists: true, Type: k.record.Type, Body: k.record.Value, Nodes: nodes, Now: nowMs, Meter: &k.meter})
	if err == nil {
		k.meter.finish()
	}
	return result, err
}

// Node implements collection.Nodes.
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

// shareCore counts the bytes of a node, and regularly lets other goroutines run during a long read. Go would let each
// reader run for 10 ms. A store may have 16 readers on one core, and Raft's heartbeats would wait behind all of them.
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
