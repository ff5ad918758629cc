package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/router/client"
)

// MaxMismatches bounds the number of differing keys that a comparison keeps in memory.
const MaxMismatches = 1_000_000

// ErrTooManyMismatches is returned when a comparison gives up because more than MaxMismatches keys differ.
var ErrTooManyMismatches = fmt.Errorf("more than %d keys differ: has the copy caught up, and is it the right namespace?", MaxMismatches)

// ErrDoubtfulSource says that a repair was refused because Redis may have lost its data. Making the cluster match
// Redis could then destroy the last copy of that data.
var ErrDoubtfulSource = errors.New("nothing was repaired")

// Key identifies a key by its database number and name. Both are the same in Redis and in the cluster's copy.
type Key struct {
	Database int
	Name     string
}

func (k Key) compare(other Key) int {
	return cmp.Or(cmp.Compare(k.Database, other.Database), cmp.Compare(k.Name, other.Name))
}

// Mismatch describes a key or a library of functions that differs between Redis and the cluster.
type Mismatch struct {
	Key
	// Library is the name of the library, if this is no key.
	Library string
	// Problem describes the difference, as in "is missing". It is printed after the name.
	Problem string
}

// notInRedis is the Mismatch.Problem of a key that the cluster has and Redis lacks.
const notInRedis = "is not in Redis"

// IsSurplus reports whether the cluster has the key or library and Redis lacks it. A repair deletes it.
func (m Mismatch) IsSurplus() bool { return m.Problem == notInRedis }

// SplitMismatches separates the mismatches of keys from those of libraries.
func SplitMismatches(all []Mismatch) (ofKeys, ofLibraries []Mismatch) {
	for _, m := range all {
		if m.Library == "" {
			ofKeys = append(ofKeys, m)
		} else {
			ofLibraries = append(ofLibraries, m)
		}
	}
	return ofKeys, ofLibraries
}

// Mirror compares a Redis server with a copy of its data in a Miruvor namespace. A replication tool may still be
// writing to that copy.
//
// Each key is read first from Redis and then from the cluster, so a write between the two reads looks like a
// difference. CompareAll therefore checks the differing keys again at the end. A key that still differs was either
// copied wrongly or is written very often. To find out which, stop the writers and call Compare on that key.
type Mirror struct {
	// Compared counts the keys compared so far. Other goroutines may read it during a comparison.
	Compared atomic.Int64

	source    *Redis
	target    Target
	namespace keyspace.Namespace
}

// OpenMirror connects to a Redis server, and returns a Mirror that compares the server's keys with their copy in the
// given namespace. The caller must call source.Close.
func OpenMirror(ctx context.Context, source *Redis, target Target, namespace keyspace.Namespace) (*Mirror, error) {
	if err := source.connect(ctx); err != nil {
		return nil, source.explain(err)
	}
	// Refuse a node of a Redis Cluster, because it holds only some of the keys. Miruvor's copy also has the other
	// nodes' keys, and the comparison would wrongly report them as differences.
	if source.info["cluster_enabled"] == "1" {
		return nil, source.explain(errors.New("it is a node of a Redis Cluster, and only a single server can be compared"))
	}
	for _, number := range source.otherDatabases() {
		if number >= keyspace.Databases {
			return nil, source.explain(fmt.Errorf("its database %d has keys, and a namespace has only 0 to %d", number, keyspace.Databases-1))
		}
	}
	target.ExpirySlack = expiryTolerance
	return &Mirror{source: source, target: target, namespace: namespace}, nil
}

// CompareAll compares every key that exists in Redis or in the namespace. It returns the mismatches as
// [Mirror.Compare] does.
func (m *Mirror) CompareAll(ctx context.Context) ([]Mismatch, error) {
	suspects := suspectSet{}
	inSource := append(m.source.otherDatabases(), m.source.database.Number)
	for number := range keyspace.Databases {
		err := m.inDatabase(number, func(d mirrorDatabase) error {
			if slices.Contains(inSource, number) {
				if err := m.findDifferent(ctx, d, suspects); err != nil {
					return err
				}
			}
			return findSurplus(ctx, d, suspects)
		})
		if err != nil {
			return nil, err
		}
	}
	return m.compareWithLibraries(ctx, slices.Collect(maps.Keys(suspects)), new(atomic.Int64))
}

// Compare compares the given keys, and all libraries. The mismatches of libraries come first, so that many keys cannot
// hide them. Those of keys are sorted by database and key.
func (m *Mirror) Compare(ctx context.Context, keys []Key) ([]Mismatch, error) {
	return m.compareWithLibraries(ctx, keys, &m.Compared)
}

// RunID returns the run_id from INFO, which identifies the process of the Redis server. It returns "" if INFO lacks
// that field.
func (m *Mirror) RunID() string { return m.source.info["run_id"] }

// CheckSource runs before a repair, which changes the keys in Miruvor to match Redis. It returns ErrDoubtfulSource if
// Redis may have lost its data or may be the wrong server. One sign is that Redis has restarted since OpenMirror. The
// other is that Redis is empty, and the repair would delete keys.
func (m *Mirror) CheckSource(ctx context.Context, found []Mismatch) error {
	info, err := m.source.readInfo(ctx)
	if err != nil {
		return m.source.explain(err)
	}
	hasKeys := false
	for number := range keyspace.Databases {
		hasKeys = hasKeys || info[fmt.Sprint("db", number)] != ""
	}
	switch {
	case info["run_id"] != m.RunID():
		return fmt.Errorf("%w, because Redis has restarted since the comparison began: check that it has its data, and compare again", ErrDoubtfulSource)
	case !hasKeys && slices.ContainsFunc(found, Mismatch.IsSurplus):
		return fmt.Errorf("%w, because Redis has no keys, and the namespace may be their last copy: "+
			"is it the right server, and has it lost its data?", ErrDoubtfulSource)
	}
	return nil
}

// Repair makes the cluster's copy match Redis for the given mismatches, and returns those that remain. It copies
// each key or library again, or deletes it if Redis lacks it. No client may write to Redis or to the copy meanwhile.
// Repair first calls CheckSource, and changes nothing if that fails.
func (m *Mirror) Repair(ctx context.Context, found []Mismatch) ([]Mismatch, error) {
	if err := m.CheckSource(ctx, found); err != nil {
		return nil, err
	}
	ofKeys, ofLibraries := SplitMismatches(found)
	if len(ofLibraries) > 0 {
		if err := m.repairLibraries(ctx); err != nil {
			return nil, err
		}
	}
	keys := make([]Key, len(ofKeys))
	for i, mismatch := range ofKeys {
		keys[i] = mismatch.Key
	}
	if err := m.eachPage(keys, func(d mirrorDatabase, names []string) error { return d.repair(ctx, names) }); err != nil {
		return nil, err
	}
	return m.compareWithLibraries(ctx, keys, new(atomic.Int64))
}

func (m *Mirror) inDatabase(number int, do func(mirrorDatabase) error) error {
	source := m.source.selected(number)
	defer source.Close()
	return do(mirrorDatabase{source: source, target: m.target, keyspace: m.namespace.Database(number)})
}

// suspectSet holds the keys that have differed in the first comparison, and are to be compared again.
type suspectSet map[Key]struct{}

func (s suspectSet) add(k Key) error {
	s[k] = struct{}{}
	if len(s) > MaxMismatches {
		return ErrTooManyMismatches
	}
	return nil
}

// findDifferent scans a database of Redis, and adds each key whose copy differs to the given set.
func (m *Mirror) findDifferent(ctx context.Context, d mirrorDatabase, suspects suspectSet) error {
	// Keep the errors of comparePage apart, in pageErr, because they may come from the Miruvor cluster. Otherwise
	// d.source.explain would present them as errors of Redis.
	var pageErr error
	comparePage := func(names []string) error {
		found, err := d.compare(ctx, names)
		if err != nil {
			return err
		}
		m.Compared.Add(int64(len(names)))
		for _, mismatch := range found {
			if err := suspects.add(mismatch.Key); err != nil {
				return err
			}
		}
		return nil
	}
	err := scan(ctx, d.source.client, "", func(names []string) error {
		pageErr = comparePage(names)
		return pageErr
	})
	return cmp.Or(pageErr, d.source.explain(err))
}

// findSurplus finds the keys that exist in the Miruvor cluster but not in Redis, and adds them to "suspects".
func findSurplus(ctx context.Context, d mirrorDatabase, suspects suspectSet) error {
	prefix, pipe := d.keyspace.Prefix(), d.source.client.Pipeline()
	asked := map[string]*redis.IntCmd{}
	flush := func() error {
		if _, err := pipe.Exec(ctx); err != nil {
			return d.source.explain(err)
		}
		for name, exists := range asked {
			if exists.Val() != 0 {
				continue
			}
			if err := suspects.add(Key{d.keyspace.DB, name}); err != nil {
				return err
			}
		}
		clear(asked)
		return nil
	}
	for record, err := range ScanRanges(ctx, d.target.Cluster, d.keyspace.Ranges(), client.Range{KeysOnly: true}) {
		if err != nil {
			return err
		}
		name := string(record.Key[len(prefix):])
		asked[name] = pipe.Exists(ctx, name)
		if len(asked) < scanCount {
			continue
		}
		if err := flush(); err != nil {
			return err
		}
	}
	return flush()
}

func (m *Mirror) compareWithLibraries(ctx context.Context, keys []Key, compared *atomic.Int64) ([]Mismatch, error) {
	ofLibraries, err := m.compareLibraries(ctx)
	if err != nil {
		return nil, err
	}
	ofKeys, err := m.CompareKeys(ctx, keys, compared)
	return append(ofLibraries, ofKeys...), err
}

// CompareKeys is like [Mirror.Compare] without the libraries. It counts the keys in "compared".
func (m *Mirror) CompareKeys(ctx context.Context, keys []Key, compared *atomic.Int64) (all []Mismatch, err error) {
	err = m.eachPage(keys, func(d mirrorDatabase, names []string) error {
		found, err := d.compare(ctx, names)
		all = append(all, found...)
		compared.Add(int64(len(names)))
		return err
	})
	slices.SortFunc(all, func(a, b Mismatch) int { return a.compare(b.Key) })
	return all, err
}

// eachPage passes the keys to the callback in sorted pages, without duplicates. All keys of a page are in the same
// database.
func (m *Mirror) eachPage(keys []Key, do func(d mirrorDatabase, names []string) error) error {
	var byDatabase [keyspace.Databases][]string
	for _, k := range slices.Compact(slices.SortedFunc(slices.Values(keys), Key.compare)) {
		byDatabase[k.Database] = append(byDatabase[k.Database], k.Name)
	}
	for number, names := range byDatabase {
		err := m.inDatabase(number, func(d mirrorDatabase) error {
			for page := range slices.Chunk(names, scanCount) {
				if err := do(d, page); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
