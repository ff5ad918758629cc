package exporter

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/functionkey"
	"github.com/miruvor/miruvor/shard/rdb"
)

func TestLibrariesAreExportedAndReplacedOnlyOnRequest(t *testing.T) {
	s := newScene(t)
	library := func(name, reply string) []byte {
		return fmt.Appendf(nil, "#!lua name=%s\nredis.register_function('%[1]s', function() return '%s' end)", name, reply)
	}
	store := func(sources ...[]byte) {
		_, err := s.cluster.Put(t.Context(), functionkey.Of(keyspace.Namespace{}), rdb.EncodeLibraries(sources))
		s.check(err)
	}
	store(library("a", "ours"), library("b", "ours"))
	s.check(s.redis.FunctionLoad(t.Context(), string(library("a", "theirs"))).Err())
	snapshot, omitted := s.take()
	s.equal(omitted, "")

	s.equal(s.write(snapshot, false), Outcome{WrittenLibraries: 1, KeptLibraries: 1})
	s.equal([]any{s.do(s.redis, "fcall a 0"), s.do(s.redis, "fcall b 0"), s.do(s.redis, "dbsize")}, "[theirs ours 0]")
	s.equal(s.write(snapshot, true), Outcome{WrittenLibraries: 2})
	s.equal(s.do(s.redis, "fcall a 0"), "ours")

	store(library("a", "newer"))
	changes, err := snapshot.Changes(t.Context(), new(atomic.Int64))
	s.check(err)
	s.equal(changes.Examples, "[the libraries of functions]")
}
