package exporter

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/tools/miructl/admin/admintest"
	"github.com/miruvor/miruvor/tools/miructl/exit"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

func TestAnExportWritesOnlyWhatItsOptionsAllow(t *testing.T) {
	t.Parallel()
	from := admintest.New(t, nil)
	connection := importer.Connection{Addrs: []string{redistest.Redis(t)}, Timeout: time.Minute}
	s := &scene{T: t, redis: redis.NewClient(connection.RedisOptions())}
	defer s.redis.Close()
	s.do(from.Redis, "set k new")
	s.do(s.redis, "set k old")
	run := func(o importer.CopyOptions, want string) error {
		t.Helper()
		r := &Export{Cluster: from.Admin, Terminal: &admintest.Terminal{}, CopyOptions: o}
		result, err := r.Run(t.Context(), connection)
		s.equal(s.do(s.redis, "get k"), want)
		return cmp.Or(err, result.Check())
	}
	admintest.ExpectExit(t, run(importer.CopyOptions{}, "old"), exit.CodeNo, "nothing was exported")
	admintest.ExpectExit(t, run(importer.CopyOptions{Overwrite: true}, "old"), exit.CodeUsage, "not confirmed")
	s.check(run(importer.CopyOptions{Overwrite: true, DryRun: true}, "old"))
	admintest.ExpectExit(t, run(importer.CopyOptions{Merge: true}, "old"), exit.CodeNo, "keeps another version of 1 key")
	s.check(run(importer.CopyOptions{Overwrite: true, Confirmed: true}, "new"))
	s.check(run(importer.CopyOptions{Merge: true}, "new"))
}

// onWriting acts when an export begins to write.
type onWriting struct {
	*admintest.Terminal
	act func()
}

func (s onWriting) BeginStep(step string, _ int64, _ func() int64) func() {
	if strings.HasPrefix(step, "writing") {
		s.act()
	}
	return func() {}
}

func TestAnExportFailsIfAClientOfTheTargetWritesAKeyFirst(t *testing.T) {
	t.Parallel()
	from := admintest.New(t, nil)
	connection := importer.Connection{Addrs: []string{redistest.Redis(t)}, Timeout: time.Minute}
	s := &scene{T: t, redis: redis.NewClient(connection.RedisOptions())}
	defer s.redis.Close()
	s.do(from.Redis, "set k ours")
	r := &Export{Cluster: from.Admin, Terminal: onWriting{&admintest.Terminal{}, func() { s.do(s.redis, "set k theirs") }}}
	result, err := r.Run(t.Context(), connection)
	admintest.ExpectExit(t, cmp.Or(err, result.Check()), exit.CodeNo, "another version of 1 key, such as k in database 0")
	s.equal(s.do(s.redis, "get k"), "theirs")
}
