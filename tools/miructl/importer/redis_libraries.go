package importer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/functionkey"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/rdb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// libraries collects a source's libraries of functions. A namespace keeps all its libraries in one string key, which
// the import writes and compares like any other.
type libraries struct {
	sources [][]byte
	value   []byte // the encoded sources
}

const maxLibraries = 128

var inLua = regexp.MustCompile(`^#!(?i:lua)\s`)

// add adds a library, or returns why a namespace cannot hold it.
func (l *libraries) add(source []byte) (omitted string) {
	const kind = "library of functions"
	sources := append(slices.Clip(l.sources), bytes.Clone(source))
	switch value := rdb.EncodeLibraries(sources); {
	case !inLua.Match(source):
		return kind + " not in Lua"
	case len(sources) > maxLibraries || len(value) > command.MaxValue:
		return fmt.Sprintf("%s beyond %d, or %d MiB in all", kind, maxLibraries, command.MaxValue>>20)
	default:
		*l = libraries{sources, value}
		return ""
	}
}

// ListLibraries returns the sources of a Redis server's libraries by their names. It asks INFO first, so that the user
// needs the permission for FUNCTION LIST only if there are any.
func ListLibraries(ctx context.Context, server redis.Cmdable) (map[string]string, error) {
	info, err := ParseInfo(server.Info(ctx))
	count, counted := info["number_of_libraries"]
	if err != nil || count == "0" {
		return nil, err
	}
	list, err := server.FunctionList(ctx, redis.FunctionListQuery{WithCode: true}).Result()
	if _, refused := errors.AsType[redis.Error](err); refused && !counted {
		return nil, nil // The server has no functions, like Redis 6.
	}
	sources := map[string]string{}
	for _, library := range list {
		sources[library.Name] = library.Code
	}
	return sources, err
}

func (r *Redis) readLibraries(ctx context.Context, to *Dataset) error {
	sources, err := ListLibraries(ctx, r.client)
	for _, name := range slices.Sorted(maps.Keys(sources)) {
		to.addLibrary(r.database, name, []byte(sources[name]))
	}
	return err
}

func (s *Dataset) addLibrary(d Database, name string, source []byte) {
	if !d.hasDatabases() {
		s.omitted.Add("library of functions in a cluster with only database 0", name)
	} else if kind := s.libraries.add(source); kind != "" {
		s.omitted.Add(kind, name)
	}
}

// finishLibraries adds the key of the libraries. It must follow the last database, or the key would count for one.
func (s *Dataset) finishLibraries(into keyspace.Namespace) error {
	s.Libraries = len(s.libraries.sources)
	if s.Libraries == 0 {
		return nil
	}
	s.count(int64(len(s.libraries.value)), 0)
	return temporaryFileError(s.encoder.Encode(entry{Key: functionkey.Of(into), Value: s.libraries.value}))
}

// checkLibraries fails if the import would replace other libraries unasked.
func (r *Import) checkLibraries(ctx context.Context, target Target, s *Dataset) error {
	if s.Libraries == 0 || r.Merge || r.Overwrite {
		return nil
	}
	held, err := target.readLibraries(ctx, r.Into.Namespace)
	if err != nil || len(held) == 0 || bytes.Equal(held, s.libraries.value) {
		return err
	}
	return exit.Negative(errors.New("nothing was imported: the cluster holds other libraries of functions; " +
		"--merge keeps them, --overwrite replaces them all"))
}

// readLibraries returns the encoded libraries of a namespace, or nil if it has none.
func (t Target) readLibraries(ctx context.Context, in keyspace.Namespace) ([]byte, error) {
	key := functionkey.Of(in)
	for record, err := range t.Cluster.Scan(ctx, client.Range{Start: key, End: slices.Concat(key, []byte{0})}) {
		return record.Value, err
	}
	return nil, nil
}
