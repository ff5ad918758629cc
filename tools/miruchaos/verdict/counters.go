package verdict

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/loadpb"
)

// NamespaceScan is what a scan has found in a namespace. The zero value has found nothing.
type NamespaceScan struct {
	Namespace keyspace.Namespace
	// Unsized is set if the bytes of some key are not known.
	Unsized bool

	total     scanned
	databases [keyspace.Databases]scanned
}

type scanned struct{ keys, expiring, bytes uint64 }

// Add counts one key, given with its namespace prefix. The argument bytes is the size of the key's value or elements.
func (s *NamespaceScan) Add(key []byte, bytes int, expires bool) {
	sums := []*scanned{&s.total}
	if db, _, ok := s.Namespace.Split(key); ok {
		sums = append(sums, &s.databases[db])
	}
	for _, sum := range sums {
		sum.keys++
		sum.bytes += uint64(len(key) + bytes)
		if expires {
			sum.expiring++
		}
	}
}

// Keys is the number of keys that were added.
func (s *NamespaceScan) Keys() int { return int(s.total.keys) }

// Check compares the scan with the counters that a router has read.
func (s *NamespaceScan) Check(counters *loadpb.CountNamespaceResponse) error {
	if !counters.GetCounted() {
		return fmt.Errorf("namespace %s is not counted", s.Namespace.Name)
	}
	var databases [keyspace.Databases]scanned
	for _, d := range counters.Databases {
		databases[d.Database] = scanned{d.Keys, d.ExpiringKeys, d.StorageBytes}
	}
	for db, counted := range databases {
		if err := s.compare(fmt.Sprint("database ", db), counted, s.databases[db]); err != nil {
			return err
		}
	}
	return s.compare("all keys", scanned{counters.Keys, s.total.expiring, counters.StorageBytes}, s.total)
}

func (s *NamespaceScan) compare(what string, counted, found scanned) error {
	if s.Unsized {
		found.bytes = counted.bytes
	}
	if counted != found {
		return fmt.Errorf("namespace %s, %s: the counters say %+v, and a scan finds %+v", s.Namespace.Name, what, counted, found)
	}
	return nil
}
