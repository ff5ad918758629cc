package fsmtest

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// CheckCounters recounts the keys and bytes of each namespace, and compares the result with the replica's stored
// counters (R54). If the replica is still building its counters, only the keys that it has counted so far are
// compared.
//
// Elements that were trimmed off a collection count until they are deleted from the engine.
func CheckCounters(space engine.FixedView) error {
	s, err := scanCounters(space)
	if err != nil {
		return err
	}
	for _, key := range slices.Concat(slices.Sorted(maps.Keys(s.stored)), slices.Sorted(maps.Keys(s.found))) {
		stored, isStored := s.stored[key]
		found := s.found[key]
		for db := range stored {
			if stored[db] != found[db] {
				return fmt.Errorf("the counter of %q, database %d has %+v, and a scan finds %+v", key[1:], db, stored[db], found[db])
			}
		}
		if isStored && stored == (keys.Counters{}) {
			return fmt.Errorf("%q has no keys, and its counters are still stored", key[1:])
		}
	}
	for _, key := range s.sums {
		if !s.hasSum[key] {
			return fmt.Errorf("the size %x belongs to no counted collection", key)
		}
	}
	return nil
}

// counterScan recounts the keys and bytes of each namespace in a space, to compare them with the stored counts. All
// its maps are indexed by engine key.
type counterScan struct {
	*collections
	cursor        keys.Cursor
	stored, found map[string]keys.Counters
	// A large collection has an extra record for its size, a keys.NodeSum. hasSum holds the engine keys at which such
	// a record should exist.
	hasSum map[keys.TreeKey]bool
}

func scanCounters(space engine.FixedView) (*counterScan, error) {
	c, err := readCollections(space)
	if err != nil {
		return nil, err
	}
	s := &counterScan{collections: c, stored: map[string]keys.Counters{}, found: map[string]keys.Counters{}, hasSum: map[keys.TreeKey]bool{}}
	if err := eachRecord(space, keys.Counts, s.addStored); err != nil {
		return nil, err
	}
	return s, eachRecord(space, keys.Data, s.addKey)
}

func eachRecord(space engine.FixedView, prefix keys.Prefix, visit func(key, value []byte) error) error {
	it, err := space.Iterate(prefix.Bounds())
	if err != nil {
		return err
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		if err := visit(it.Key(), it.Value()); err != nil {
			return fmt.Errorf("the record %q: %w", it.Key(), err)
		}
	}
	return it.Err()
}

func (s *counterScan) addStored(key, value []byte) (err error) {
	if bytes.Equal(key, keys.CountCursor) {
		s.cursor, err = keys.ParseCursor(value)
		return err
	}
	s.stored[string(key)], err = keys.ParseCounters(value)
	return err
}

func (s *counterScan) addKey(engineKey, value []byte) error {
	key := keys.UserKey(engineKey)
	counter, inNamespace := keys.CounterOf(key)
	if !inNamespace || keys.Cursor(engineKey) >= s.cursor {
		return nil
	}
	r, err := keys.ParseRecord(value)
	if err != nil {
		return err
	}
	a := keys.Amount{Keys: 1, Bytes: uint64(r.Len()), ExpirySum: r.Expiry, Expiring: min(1, r.Expiry)}
	if r.IsCollection() {
		a.Bytes, err = s.measure(owner{partition.Of(key), r.Collection}, &r)
	}
	a.Bytes += uint64(len(key))
	name := string(keys.CountersKey(counter.Namespace))
	found := s.found[name]
	found.Add(counter.Database, a)
	s.found[name] = found
	return err
}

func (s *counterScan) measure(of owner, head *keys.Record) (size uint64, err error) {
	s.hasSum[keys.NodeSumKey(of.hash, of.id)] = collection.HadNodes(head.Value)
	stored := collection.Stored{Exists: true, Type: head.Type, Body: head.Value, Nodes: ownedNodes{s.collections, of}}
	if size, err = sizeOf(stored); err != nil {
		return 0, err
	}
	live := map[uint64]bool{}
	if err := collection.Check(stored, func(number uint64) { live[number] = true }); err != nil {
		return 0, err
	}
	for _, key := range s.order {
		if hash, id := key.Owner(); (owner{hash, id}) != of || tree.IsValue(key.Number()) {
			continue
		}
		bytes, err := collection.NodeBytes(key.Number(), s.nodes[key].data)
		switch passed := s.cursor.HasPassed(key); {
		case err != nil:
			return 0, err
		case passed && !live[key.Number()]:
			size += bytes
		case !passed && live[key.Number()]:
			size -= bytes
		}
	}
	return size, nil
}

// sizeOf returns a collection's size in bytes. For a large collection it uses the op collection.Size, as routers do
// (C27).
func sizeOf(stored collection.Stored) (size uint64, err error) {
	if collection.IsWhole(stored.Body) {
		return uint64(len(stored.Body)), nil
	}
	for rank := int64(0); ; {
		result, err := collection.Run(&collection.Op{Code: collection.Size, Ints: []int64{rank}}, stored)
		if err != nil {
			return 0, err
		}
		reply := result.Reply.Decode()
		size += uint64(reply.Items[0].Int)
		rank = reply.Items[1].Int
		if rank == 0 {
			return size, nil
		}
	}
}

// counters returns how many keys and bytes the requested namespaces have. It does not wait for the locks of
// transactions.
func (s *Shard) counters(r *kvpb.CountersRequest) *kvpb.Response {
	counters, err := fsm.ReadCounters(s.view, r)
	invariant.NoError(err, "read the counters")
	return &kvpb.Response{Answer: &kvpb.Response_Counters{Counters: counters}}
}

// resetCounters recounts the keys and bytes of each namespace, and replaces the stored counts with the result.
func (s *Shard) resetCounters() {
	scan, err := scanCounters(s.view)
	invariant.NoError(err, "scan the space")
	batch := s.engine.NewBatch()
	defer batch.Release()
	for key := range scan.stored {
		batch.Delete(s.view.Space(), []byte(key))
	}
	for key, counters := range scan.found {
		batch.Put(s.view.Space(), []byte(key), keys.AppendCounters(nil, &counters))
	}
	invariant.NoError(s.engine.Commit(batch, true), "write the counters")
}
