package etcdfile

import (
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/miruvor/miruvor/shard/etcd"
)

const (
	// IndexedKeyBytes is the memory that each of [State.IndexKeys] takes.
	IndexedKeyBytes = 16
	// minIndexKeys leaves room in an index that has dropped a quarter of its keys.
	minIndexKeys = 4
)

// Scan visits the records from start up to an exclusive end, in order. All calls must see the same state.
type Scan func(start, end []byte, visit func(key, value []byte) error) error

// Visitor receives all leases of an etcd, and then its keys. Both functions may keep their arguments.
type Visitor struct {
	Lease func(id, ttl int64) error
	Key   func(*mvccpb.KeyValue) error
}

// State is an etcd at one moment.
//
// A snapshot has its keys in the order of their revisions, which is that of the changes. But only the entries say which
// changes are the latest of their keys. So a State collects the entries' positions in an index, and then scans the changes.
type State struct {
	Head etcd.Head
	// Keys counts the existing keys, and LargestBytes is the size of the largest with its value.
	Keys, LargestBytes int
	// IndexKeys bounds the index, and is at first Keys. With less, the entries are scanned once for each part of the keys.
	IndexKeys int

	prefix etcd.Prefix
	scan   Scan
	// leaseBytes and keyBytes are what the file's leaves need for these.
	leaseBytes, keyBytes int64
}

// Open reads the head, and measures the leases and the keys. It reads no value.
func Open(prefix etcd.Prefix, scan Scan) (*State, error) {
	s := &State{prefix: prefix, scan: scan}
	if err := s.readHead(); err != nil {
		return nil, err
	}
	err := s.visitLeases(func(id, ttl int64) error {
		s.leaseBytes += sizeOfLease(id, ttl)
		return nil
	})
	if err != nil {
		return nil, err
	}
	var kv mvccpb.KeyValue
	err = s.visitEntries(func(key []byte, e *etcd.Entry) {
		describe(&kv, key, e)
		size := sizeOfKey(&kv, e.Size)
		s.Keys, s.LargestBytes, s.keyBytes = s.Keys+1, max(s.LargestBytes, int(size)), s.keyBytes+size
	})
	s.IndexKeys = s.Keys
	return s, err
}

func (s *State) readHead() error {
	var record []byte
	err := s.scan(s.prefix.Head(), append(s.prefix.Head(), 0), func(_, value []byte) error {
		record = value
		return nil
	})
	switch {
	case err != nil:
		return err
	case record == nil:
		return etcd.NoHead
	}
	s.Head, err = etcd.DecodeHead(record)
	return err
}

// Visit gives the leases in the order of their IDs as unsigned numbers, and then the keys in the order of their revisions.
func (s *State) Visit(to Visitor) error {
	if err := s.visitLeases(to.Lease); err != nil {
		return err
	}
	index := make([]etcd.Position, 0, max(minIndexKeys, min(s.IndexKeys, s.Keys)))
	var from etcd.Position
	for left := s.Keys; left > 0; left -= len(index) {
		var err error
		if index, err = s.fillIndex(index[:0], from); err != nil {
			return err
		}
		if len(index) == 0 {
			return fmt.Errorf("%d of its keys have the change of another: %w", left, etcd.ErrDamaged)
		}
		from = index[len(index)-1].Next()
		if err := s.visitChanges(index, to.Key); err != nil {
			return err
		}
	}
	return nil
}

func (s *State) visitLeases(visit func(id, ttl int64) error) error {
	start, end := s.prefix.Leases()
	return s.scan(start, end, func(key, value []byte) error {
		id, _ := s.prefix.LeaseOf(key)
		lease, err := etcd.DecodeLease(value)
		if err != nil {
			return err
		}
		return visit(id, lease.TTL)
	})
}

// visitEntries leaves out deleted keys. Where divided work has changed a key, it gives the entry from before that.
func (s *State) visitEntries(visit func(key []byte, e *etcd.Entry)) error {
	start, end := s.prefix.Entries(etcd.Span{Key: []byte{0}, End: []byte{0}})
	var e etcd.Entry
	err := s.scan(start, end, func(key, value []byte) (err error) {
		if e, err = etcd.DecodeEntry(value); err == nil && e.Exists() && !s.isPending(e.At) {
			visit(s.prefix.KeyOfEntry(key), &e)
		}
		return err
	})
	if err != nil || !s.Head.Divided {
		return err
	}
	return s.scan(s.prefix.Change(etcd.After(s.Head.Revision)), s.prefix.Head(), func(_, value []byte) error {
		c, err := etcd.DecodeChange(value)
		if err == nil && c.Replaces() && !s.isPending(c.Previous) {
			// The change lacks the other numbers. They only decide the size, of which an upper bound is enough.
			visit(c.Key, &etcd.Entry{At: c.Previous, Size: c.PreviousSize, Create: c.Previous.Revision, Version: etcd.MaxRevision, Lease: -1})
		}
		return err
	})
}

func (s *State) isPending(at etcd.Position) bool {
	return s.Head.Divided && at.Revision > s.Head.Revision
}

// fillIndex returns the lowest positions of keys from a position on, in order. If they do not all fit, they take at least
// three quarters of the index.
func (s *State) fillIndex(index []etcd.Position, from etcd.Position) ([]etcd.Position, error) {
	end := etcd.After(etcd.MaxRevision)
	err := s.visitEntries(func(_ []byte, e *etcd.Entry) {
		if e.At.Before(from) {
			return
		}
		if len(index) == cap(index) {
			slices.SortFunc(index, etcd.Position.Compare)
			kept := len(index) - len(index)/4
			index, end = index[:kept], index[kept]
		}
		if e.At.Before(end) {
			index = append(index, e.At)
		}
	})
	slices.SortFunc(index, etcd.Position.Compare)
	return index, err
}

func (s *State) visitChanges(index []etcd.Position, visit func(*mvccpb.KeyValue) error) error {
	err := s.scan(s.prefix.Change(index[0]), s.prefix.Change(index[len(index)-1].Next()), func(key, value []byte) error {
		if at, _ := s.prefix.PositionOf(key); len(index) == 0 || at != index[0] {
			return nil
		}
		c, err := etcd.DecodeChange(value)
		if err != nil || c.At != index[0] || !c.Exists() {
			return err
		}
		index = index[1:]
		kv := &mvccpb.KeyValue{Value: c.Value}
		describe(kv, c.Key, &c.Entry)
		return visit(kv)
	})
	if err == nil && len(index) > 0 {
		return fmt.Errorf("the value of a key's change %v is missing: %w", index[0], etcd.ErrDamaged)
	}
	return err
}

func describe(kv *mvccpb.KeyValue, key []byte, e *etcd.Entry) {
	kv.Key, kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease = key, e.Create, e.At.Revision, e.Version, e.Lease
}
