package importer

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace/functionkey"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/rdb"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// unreadable stands for the libraries of a namespace if their key holds something else. No library can have this name.
const unreadable = "(unreadable)"

// sourceLibraries is what a Redis server has, and what a repair would make of it.
type sourceLibraries struct {
	byName  map[string]string
	carried libraries
	// omitted says why a namespace cannot hold a library.
	omitted map[string]string
}

// compareLibraries returns a mismatch for each library that only one side has, or whose sources differ, sorted by name.
func (m *Mirror) compareLibraries(ctx context.Context) (found []Mismatch, _ error) {
	want, err := m.librariesOfSource(ctx)
	if err != nil {
		return nil, err
	}
	has, err := m.librariesOfCopy(ctx)
	if err != nil {
		return nil, err
	}
	names := slices.AppendSeq(slices.Collect(maps.Keys(has)), maps.Keys(want.byName))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		mismatch := Mismatch{Library: name}
		switch source, held := want.byName[name], has[name]; {
		case source == held:
			continue
		case source == "":
			mismatch.Problem = notInRedis
		case want.omitted[name] != "":
			mismatch.Problem = "cannot be carried: " + want.omitted[name]
		case held == "":
			mismatch.Problem = "is missing"
		default:
			mismatch.Problem = "has other code than in Redis"
		}
		found = append(found, mismatch)
	}
	return found, nil
}

func (m *Mirror) librariesOfSource(ctx context.Context) (l sourceLibraries, err error) {
	l.omitted = map[string]string{}
	l.byName, err = ListLibraries(ctx, m.source.client)
	for _, name := range slices.Sorted(maps.Keys(l.byName)) {
		l.omitted[name] = l.carried.add([]byte(l.byName[name]))
	}
	return l, m.source.explain(err)
}

func (m *Mirror) librariesOfCopy(ctx context.Context) (map[string]string, error) {
	value, err := m.target.readLibraries(ctx, m.namespace)
	if err != nil {
		return nil, fmt.Errorf("read the libraries of functions: %w", err)
	}
	byName := map[string]string{}
	sources, malformed := rdb.DecodeLibraries(value, math.MaxInt, command.MaxValue)
	if malformed != nil {
		byName[unreadable] = string(value) // A missing key gives "", which counts as no library.
	}
	for _, source := range sources {
		byName[rdb.LibraryName(source)] = string(source)
	}
	return byName, nil
}

// repairLibraries replaces all libraries of the namespace with those of Redis, in one write.
func (m *Mirror) repairLibraries(ctx context.Context) error {
	want, err := m.librariesOfSource(ctx)
	if err != nil {
		return err
	}
	key := functionkey.Of(m.namespace)
	_, err = bulk.Retry(ctx, m.target.Options, new(bulk.Progress), func() (client.Write, error) {
		if len(want.carried.sources) == 0 {
			return m.target.Cluster.Delete(ctx, key)
		}
		return m.target.Cluster.Put(ctx, key, want.carried.value)
	})
	return err
}
