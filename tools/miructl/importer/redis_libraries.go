package importer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/functionkey"
	"github.com/miruvor/miruvor/internal/level"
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

func (r *Redis) readLibraries(ctx context.Context, to *Snapshot) error {
	if n := r.info["number_of_libraries"]; n == "" || n == "0" {
		return nil
	}
	list, err := r.client.FunctionList(ctx, redis.FunctionListQuery{WithCode: true}).Result()
	for _, library := range list {
		to.addLibrary(r.database, library.Name, []byte(library.Code))
	}
	return err
}

func (s *Snapshot) addLibrary(d Database, name string, source []byte) {
	const kind = "library of functions"
	sources := append(slices.Clip(s.libraries.sources), bytes.Clone(source))
	switch value := rdb.EncodeLibraries(sources); {
	case d.HasFunctions == nil || !d.HasFunctions():
		s.omitted.Add(fmt.Sprintf("%s below feature level %d", kind, level.Functions), name)
	case !inLua.Match(source):
		s.omitted.Add(kind+" not in Lua", name)
	case len(sources) > maxLibraries || len(value) > command.MaxValue:
		s.omitted.Add(fmt.Sprintf("%s beyond %d, or %d MiB in all", kind, maxLibraries, command.MaxValue>>20), name)
	default:
		s.libraries = libraries{sources, value}
	}
}

// finishLibraries adds the key of the libraries. It must follow the last database, or the key would count for one.
func (s *Snapshot) finishLibraries(into keyspace.Namespace) error {
	s.Libraries = len(s.libraries.sources)
	if s.Libraries == 0 {
		return nil
	}
	s.count(int64(len(s.libraries.value)), 0)
	return temporaryFileError(s.encoder.Encode(entry{Key: functionkey.Of(into), Value: s.libraries.value}))
}

// checkLibraries fails if the import would replace other libraries unasked.
func (r *Import) checkLibraries(ctx context.Context, target Target, s *Snapshot) error {
	if s.Libraries == 0 || r.Merge || r.Overwrite {
		return nil
	}
	key := functionkey.Of(r.Into.Namespace)
	for record, err := range target.Cluster.Scan(ctx, client.Range{Start: key, End: slices.Concat(key, []byte{0})}) {
		if err != nil {
			return err
		}
		if !bytes.Equal(record.Value, s.libraries.value) {
			return exit.Negative(errors.New("nothing was imported: the cluster holds other libraries of functions; " +
				"--merge keeps them, --overwrite replaces them all"))
		}
	}
	return nil
}
