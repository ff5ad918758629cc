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

// MaxMismatches bounds the keys that a comparison remembers.
const MaxMismatches = 1_000_000

// ErrTooManyMismatches ends a comparison early.
var ErrTooManyMismatches = fmt.Errorf("more than %d keys differ: has the copy caught up, and is it the right namespace?", MaxMismatches)

// ErrDoubtfulSource says that a repair could destroy the last copy of the data.
var ErrDoubtfulSource = errors.New("nothing was repaired")

// Key names a key of Redis, and its copy in the namespace.
type Key struct {
	Database int
	Name     string
}

func (k Key) compare(other Key) int {
	return cmp.Or(cmp.Compare(k.Database, other.Database), cmp.Compare(k.Name, other.Name))
}

// Mismatch is a key whose copy differs.
type Mismatch struct {
	Key
	// Problem completes a sentence that begins with the key.
	Problem string
}

// notInRedis is the problem of a key that only the copy has.
const notInRedis = "is not in Redis"

// IsSurplus reports whether only the copy has the key, so that a repair deletes it.
func (m Mismatch) IsSurplus() bool { return m.Problem == notInRedis }

// Mirror is a Redis server and its copy in a namespace, which a replication tool may still write.
//
// It reads a page of keys from Redis and then from the cluster, so a key that is written meanwhile may
// seem to differ. CompareAll therefore compares such keys again at the end. The keys that remain are
// damaged or are written often, and Compare can tell these apart once the writers have stopped.
type Mirror struct {
	// Compared counts the keys so far. It may be read while a call goes on.
	Compared atomic.Int64

	source    *Redis
	target    Target
	namespace keyspace.Namespace
}

// OpenMirror connects to the source, which the caller closes.
func OpenMirror(ctx context.Context, source *Redis, target Target, namespace keyspace.Namespace) (*Mirror, error) {
	if err := source.connect(ctx); err != nil {
		return nil, source.explain(err)
	}
	// In a Redis Cluster, the copied keys of the other nodes would seem to be missing from Redis.
	if source.info["cluster_enabled"] == "1" {
		return nil, source.explain(errors.New("it is a node of a Redis Cluster, and only a single server can be compared"))
	}
	for _, number := range source.otherDatabases() {
		if number >= keyspace.Databases {
			return nil, source.explain(fmt.Errorf("its database %d has keys, and a namespace has only 0 to %d", number, keyspace.Databases-1))
		}
	}
	return &Mirror{source: source, target: target, namespace: namespace}, nil
}

// CompareAll compares the keys of both sides, and returns the mismatches in order.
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
	return m.comparePages(ctx, slices.Collect(maps.Keys(suspects)), new(atomic.Int64))
}

// Compare compares some keys, and returns the mismatches in order.
func (m *Mirror) Compare(ctx context.Context, keys []Key) ([]Mismatch, error) {
	return m.comparePages(ctx, keys, &m.Compared)
}

// RunID identifies the process of the Redis server. It is empty if the server does not tell it.
func (m *Mirror) RunID() string { return m.source.info["run_id"] }

// CheckSource fails with ErrDoubtfulSource if Redis has restarted since the mirror was opened, or if it has no keys
// and a repair would delete some. Redis has then probably lost its data, or is the wrong server.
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

// Repair copies the keys again, deletes those that Redis lacks, and returns the mismatches that remain.
// Neither side may be written meanwhile. It changes nothing if CheckSource fails.
func (m *Mirror) Repair(ctx context.Context, found []Mismatch) ([]Mismatch, error) {
	if err := m.CheckSource(ctx, found); err != nil {
		return nil, err
	}
	keys := make([]Key, len(found))
	for i, mismatch := range found {
		keys[i] = mismatch.Key
	}
	if err := m.eachPage(keys, func(d mirrorDatabase, names []string) error { return d.repair(ctx, names) }); err != nil {
		return nil, err
	}
	return m.comparePages(ctx, keys, new(atomic.Int64))
}

func (m *Mirror) inDatabase(number int, do func(mirrorDatabase) error) error {
	source := m.source.selected(number)
	defer source.Close()
	return do(mirrorDatabase{source: source, target: m.target, keyspace: m.namespace.Database(number)})
}

// suspectSet holds the keys that have differed once.
type suspectSet map[Key]struct{}

func (s suspectSet) add(k Key) error {
	s[k] = struct{}{}
	if len(s) > MaxMismatches {
		return ErrTooManyMismatches
	}
	return nil
}

// findDifferent compares the keys that Redis has.
func (m *Mirror) findDifferent(ctx context.Context, d mirrorDatabase, suspects suspectSet) error {
	// pageErr is kept apart because it may come from the cluster, and must not be reported as an error of Redis.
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

// findSurplus looks for keys that only the cluster has.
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

func (m *Mirror) comparePages(ctx context.Context, keys []Key, compared *atomic.Int64) (all []Mismatch, err error) {
	err = m.eachPage(keys, func(d mirrorDatabase, names []string) error {
		found, err := d.compare(ctx, names)
		all = append(all, found...)
		compared.Add(int64(len(names)))
		return err
	})
	slices.SortFunc(all, func(a, b Mismatch) int { return a.compare(b.Key) })
	return all, err
}

// eachPage groups the keys by database, and drops repetitions.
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
