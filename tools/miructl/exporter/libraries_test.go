package exporter

import (
	"cmp"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/functionkey"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/shard/rdb"
	"github.com/miruvor/miruvor/tools/miructl/admin/admintest"
	"github.com/miruvor/miruvor/tools/miructl/exit"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

func library(name, reply string) []byte {
	return fmt.Appendf(nil, "#!lua name=%s\nredis.register_function('%[1]s', function() return '%s' end)", name, reply)
}

func TestLibrariesAreExportedAndReplacedOnlyOnRequest(t *testing.T) {
	s := newScene(t)
	store := func(sources ...[]byte) {
		_, err := s.cluster.Put(t.Context(), functionkey.Of(keyspace.Namespace{}), rdb.EncodeLibraries(sources))
		s.check(err)
	}
	store(library("a", "ours"), library("b", "ours"))
	s.check(s.redis.FunctionLoad(t.Context(), string(library("a", "theirs"))).Err())
	dataset, omitted := s.take()
	s.equal(omitted, "")

	s.equal(s.write(dataset, false), Outcome{WrittenLibraries: 1, KeptLibraries: 1, DifferentLibraries: []string{"a"}})
	s.equal([]any{s.do(s.redis, "fcall a 0"), s.do(s.redis, "fcall b 0"), s.do(s.redis, "dbsize")}, "[theirs ours 0]")
	s.equal(s.write(dataset, true), Outcome{WrittenLibraries: 2})
	s.equal(s.do(s.redis, "fcall a 0"), "ours")

	store(library("a", "newer"))
	changes, err := dataset.Changes(t.Context(), new(atomic.Int64))
	s.check(err)
	s.equal(changes.Examples, "[the libraries of functions]")
}

func TestAnExportSucceedsOnlyIfTheTargetHasTheLibrariesOfTheCluster(t *testing.T) {
	t.Parallel()
	from := admintest.New(t, nil)
	admin := importer.Connection{Addrs: []string{redistest.Redis(t)}, Timeout: time.Minute}
	s := &scene{T: t, redis: redis.NewClient(admin.RedisOptions())}
	defer s.redis.Close()
	limited := admin
	limited.User, limited.Password = "mover", "secret"
	s.do(s.redis, "acl setuser mover on >secret ~* +@read +@write +info +select")
	s.do(from.Redis, "set k v")
	_, err := from.Put(t.Context(), functionkey.Of(keyspace.Namespace{}), rdb.EncodeLibraries([][]byte{library("a", "ours")}))
	s.check(err)
	renamed := strings.Replace(string(library("a", "theirs")), "name=a", "name=former", 1)
	var plain importer.CopyOptions
	merge, overwrite := importer.CopyOptions{Merge: true}, importer.CopyOptions{Overwrite: true, Confirmed: true}
	for _, c := range []struct {
		held    string
		user    importer.Connection
		options importer.CopyOptions
		// want has the exit code, the keys of the target, the reply of the function, and the surplus libraries.
		want, remedy string
	}{
		{string(library("a", "theirs")), admin, plain, "6 0 theirs 0", "nothing was exported"},
		{string(library("a", "theirs")), admin, importer.CopyOptions{DryRun: true}, "6 0 theirs 0", "(a): remove them there with FUNCTION DELETE"},
		{string(library("a", "theirs")), admin, merge, "6 1 theirs 0", "--overwrite"},
		{string(library("a", "theirs")), limited, plain, "6 1 theirs 0", "+function|list"},
		{string(library("a", "ours")), limited, merge, "6 1 ours 0", "+function|list"},
		{string(library("a", "theirs")), limited, overwrite, "0 1 ours 0", ""},
		{string(library("a", "ours")), admin, plain, "0 1 ours 0", ""},
		{string(library("a", "ours")), admin, merge, "0 1 ours 0", ""},
		{string(library("b", "theirs")), limited, plain, "0 1 ours 1", ""},
		{renamed, admin, overwrite, "1 1 theirs 0", "FUNCTION DELETE"},
	} {
		s.do(s.redis, "flushall", "function flush")
		s.check(s.redis.FunctionLoad(t.Context(), c.held).Err())
		result, err := (&Export{Cluster: from.Admin, Terminal: &admintest.Terminal{}, CopyOptions: c.options}).Run(t.Context(), c.user)
		err, code := cmp.Or(err, result.Check()), 0
		if err != nil {
			code = exit.CodeOf(t.Context(), err)
		}
		got := fmt.Sprintf("%d %v %v %d", code, s.do(s.redis, "dbsize"), s.do(s.redis, "fcall a 0"), result.SurplusLibraries)
		if isUnchecked := c.user.User != "" && result.KeptLibraries > 0; isUnchecked != (result.UncheckedLibraries > 0) {
			t.Errorf("%+v: %d libraries are unchecked", c, result.UncheckedLibraries)
		}
		if got != c.want || !strings.Contains(fmt.Sprint(err), c.remedy) {
			t.Errorf("%+v: got %s, %v", c, got, err)
		}
	}
}
