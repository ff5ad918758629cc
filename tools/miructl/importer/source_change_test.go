package importer

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/admin/admintest"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// onStep acts when the step of that name begins.
type onStep struct {
	*admintest.Terminal
	step string
	act  func()
}

func (s onStep) BeginStep(step string, _ int64, _ func() int64) func() {
	if strings.HasPrefix(step, s.step) {
		s.act()
	}
	return func() {}
}

// afterRead acts when a source has been read.
type afterRead struct {
	Source
	act func()
}

func (s afterRead) Read(ctx context.Context, prefix string, to *Dataset) error {
	defer s.act()
	return s.Source.Read(ctx, prefix, to)
}

func TestAnImportFailsIfItsSourceChanges(t *testing.T) {
	s, to := startRedis(t), admintest.New(t, nil)
	write := func() { s.do("incr", "k") }
	write()
	run := func(r *Import, from Source) error {
		defer from.Close()
		r.Cluster = to.Admin
		result, err := r.Run(t.Context(), from)
		return cmp.Or(err, result.Check())
	}
	quiet, busy := &admintest.Terminal{}, func() Source { return afterRead{NewRedis(s.plain, Database{}), write} }
	if err := run(&Import{Terminal: quiet, DryRun: true}, busy()); err != nil {
		t.Errorf("a dry run: %v", err)
	}
	admintest.ExpectExit(t, run(&Import{Terminal: quiet}, busy()), exit.CodeIncomplete, "nothing was imported: the source has changed meanwhile: stop its writers")
	admintest.ExpectExit(t, run(&Import{Terminal: onStep{quiet, "writing", write}}, NewRedis(s.plain, Database{})),
		exit.CodeIncomplete, "the copy may be outdated")
	allowed := exit.Shortfalls{Allowed: true, Warnf: quiet.Warnf}
	if err := run(&Import{Terminal: quiet, Overwrite: true, Confirmed: true, Shortfalls: allowed}, busy()); err != nil {
		t.Errorf("with the user's consent: %v", err)
	}
}

func TestAnImportKeepsAndReportsAWriteToItsTarget(t *testing.T) {
	s, to := startRedis(t), admintest.New(t, nil)
	s.do("set", "string", "source")
	s.do("rpush", "list", "source")
	source := NewRedis(s.plain, Database{})
	defer source.Close()
	result := check[Result](t)((&Import{Cluster: to.Admin, Terminal: onStep{&admintest.Terminal{}, "writing", func() {
		for _, key := range []string{"string", "list"} {
			check[client.Write](t)(to.Put(t.Context(), []byte(key), []byte("mine")))
		}
	}}}).Run(t.Context(), source))
	admintest.ExpectExit(t, result.Check(), exit.CodeNo, "2 differences")
	if got := fmt.Sprint(to.Redis.MGet(t.Context(), "string", "list").Val()); got != "[mine mine]" {
		t.Errorf("the cluster has %s", got)
	}
}

func TestASaveHidesNoWriteOfRedisAndFeignsNone(t *testing.T) {
	s := startRedis(t)
	s.do("acl", "setuser", "ann", "on", ">s3cret", "~*", "+@read", "+info")
	ann := s.plain
	ann.User, ann.Password = "ann", "s3cret"
	for _, c := range []struct {
		user     Connection
		commands string
		want     string
	}{
		{ann, "dbsize", "false <nil>"},
		{s.plain, "dbsize;save;eval return(1) 0", "false <nil>"},
		{s.plain, "incr k;save", "true <nil>"},
		{s.plain, "save;incr k", "true <nil>"},
		{s.plain, "eval return(redis.call('incr','k')) 0;save", "true <nil>"},
		{s.plain, "incr k;save;config resetstat", "does not show whether it was written to"},
		{ann, "save", "+command|info"},
	} {
		s.do("save")
		s.do("incr", "k")
		source := NewRedis(c.user, Database{})
		take(t, source, "")
		for command := range strings.SplitSeq(c.commands, ";") {
			s.do(argsOf(command)...)
		}
		if got := fmt.Sprintln(source.Changed(t.Context())); !strings.Contains(got, c.want) {
			t.Errorf("after %s: %s", c.commands, got)
		}
	}
}

// afterCommand is a hook of a Redis client that acts after each command outside a pipeline.
type afterCommand func(name string)

func (afterCommand) DialHook(next redis.DialHook) redis.DialHook { return next }
func (afterCommand) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (act afterCommand) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		defer act(cmd.Name())
		return next(ctx, cmd)
	}
}

// readInUse reads the given keys while a hook acts.
type readInUse struct {
	*Redis
	keys []string
}

func (r readInUse) Read(ctx context.Context, _ string, to *Dataset) error {
	return cmp.Or(r.connect(ctx), r.readPage(ctx, r.keys, to))
}

func TestEachKeyOfAServerInUseIsReadAsOneVersion(t *testing.T) {
	s := startRedis(t)
	s.fillCollections()
	s.do("setrange", "bitmap", 5<<20, "x")
	s.do("eval", `for i = 1, 2000 do redis.call('rpush', 'queue', i) end return 1`, 0)
	source := NewRedis(s.plain, Database{InUse: true})
	source.client.AddHook(afterCommand(func(name string) {
		if name == "lrange" {
			s.do("lpop", "queue", 10)
		}
	}))
	keys := append([]string{"queue"}, s.admin.Keys(t.Context(), "[^q]*").Val()...)
	got := take(t, readInUse{source, keys[:1]}, "")
	if want := take(t, NewRedis(s.plain, Database{}), "queue"); got.describe() != want.describe() || got.Elements > 1990 {
		t.Errorf("the queue is %s, and in Redis %s", got.describe(), want.describe())
	}
	source = NewRedis(s.plain, Database{InUse: true})
	source.isWritten = true
	if got, want := take(t, readInUse{source, keys}, ""), take(t, NewRedis(s.plain, Database{}), ""); got.describe() != want.describe() {
		t.Errorf("DUMP gives\n%s\nand the pages give\n%s", got.describe(), want.describe())
	}
}

func TestAComparisonCallsNoCopyEqualToARedisThatChanges(t *testing.T) {
	s, to := startRedis(t), admintest.New(t, nil)
	source := NewRedis(s.plain, Database{})
	defer source.Close()
	source.client.AddHook(afterCommand(func(string) { s.do("eval", `redis.call('set', 'k', 1) return redis.call('del', 'k')`, 0) }))
	result := check[MirrorResult](t)((&MirrorCheck{Cluster: to.Admin, Terminal: &admintest.Terminal{}}).Run(t.Context(), source))
	admintest.ExpectExit(t, result.Check(), exit.CodeIncomplete, "Redis has changed during the comparison")
}

func TestOnlyAClientsWriteWithinThePrefixIsAChangeOfEtcd(t *testing.T) {
	c, admin := startEtcd(t)
	ctx, ok := t.Context(), check[any](t)
	var lease clientv3.LeaseID
	for name, step := range map[string]struct {
		act     func()
		changed bool
	}{
		"a put outside":            {func() { ok(admin.Put(ctx, "other", "")) }, false},
		"the end of a lease":       {func() { ok(admin.Revoke(ctx, lease)) }, false},
		"a put":                    {func() { ok(admin.Put(ctx, "k/plain", "")) }, true},
		"a deletion":               {func() { ok(admin.Delete(ctx, "k/plain")) }, true},
		"a deletion under a lease": {func() { ok(admin.Delete(ctx, "k/lock")) }, true},
	} {
		lease = check[*clientv3.LeaseGrantResponse](t)(admin.Grant(ctx, 3600)).ID
		ok(admin.Put(ctx, "k/lock", "", clientv3.WithLease(lease)))
		ok(admin.Put(ctx, "k/plain", ""))
		source := NewEtcd(c)
		take(t, source, "k/")
		step.act()
		if changed, err := source.Changed(ctx); changed != step.changed || err != nil {
			t.Errorf("%s: %v, %v", name, changed, err)
		}
	}
}

func TestAMergeReportsAKeptKeyThatExpiresAtAnotherTime(t *testing.T) {
	s, to := startRedis(t), admintest.New(t, nil)
	s.do("set", "resumed", 1, "ex", 3600)
	s.do("set", "renewed", 1, "ex", 3600)
	merge := func() Result {
		source := NewRedis(s.plain, Database{})
		defer source.Close()
		return check[Result](t)((&Import{Cluster: to.Admin, Terminal: &admintest.Terminal{}, Merge: true}).Run(t.Context(), source))
	}
	merge()
	s.do("expire", "renewed", 7200)
	if found := merge().Differences; len(found) != 1 || string(found[0].Key) != "renewed" {
		t.Errorf("the differences are %+v", found)
	}
}
