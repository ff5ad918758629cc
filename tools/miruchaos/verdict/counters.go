package verdict

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/loadpb"
)

// NamespaceScan counts the keys and bytes that a scan has found in a namespace. Set the field Namespace before the
// first call of Add.
type NamespaceScan struct {
	Namespace keyspace.Namespace
	// Unsized is set if the scan could not determine the size of some key's value. Check then does not compare byte
	// counts.
	Unsized bool

	total     scanned
	databases [keyspace.Databases]scanned
}

type scanned struct{ keys, expiring, bytes uint64 }

// Add counts one key, which must include its namespace prefix. "bytes" is the size of the key's value or elements.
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

// Keys returns the number of keys that the scan has found.
func (s *NamespaceScan) Keys() int { return int(s.total.keys) }

// Check fails if the cluster's own counts of the namespace's keys and bytes differ from what the scan has found.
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
