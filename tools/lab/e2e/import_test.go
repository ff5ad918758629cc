package e2e

import (
	"context"
	"math"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

func TestEndToEndMiructlImportsFromRedis(t *testing.T) {
	t.Parallel()
	addr := redistest.Redis(t)
	source := redis.NewClient(&redis.Options{Addr: addr})
	defer source.Close()
	for _, command := range [][]any{
		{"mset", "a/1", "one", "b/1", "two"},
		{"set", "a/2", "later", "pxat", int64(math.MaxInt64)},
		{"hset", "cart", "f", "v"},
		{"sadd", "wide", strings.Repeat("m", 4<<20+1)},
		{"config", "set", "requirepass", "s3cret"},
	} {
		if err := source.Do(t.Context(), command...).Err(); err != nil {
			t.Fatal(err)
		}
	}
	c := console{startCluster(t, 1, 2), t.TempDir()}
	os.WriteFile(c.dir+"/password", []byte("s3cret\n"), 0o600)
	c.run("kv put b/1 mine")
	for _, step := range []struct {
		flags string
		code  int
		says  string
		holds string // the values afterwards
	}{
		{"--accept-omissions", 6, "the cluster holds keys, such as b/1", "mine"},
		{"--merge --omissions-file @list", 6, "set with a field or member over 4 MiB", "mine"},
		{"--merge --omissions-file @list", 1, "must name a new file", "mine"},
		{"--overwrite --accept-omissions --dry-run", 0, "read 4 keys (26 B), 1 with an expiry, 1 collection with 1 element", "mine"},
		{"--prefix a/", 0, "compared 2 keys: 0 differences", "one later mine"},
		{"--merge --accept-omissions", 6, "kept 3 existing keys\ncompared 4 keys: 1 difference\nb/1 holds mine, in the source two", "one later mine"},
		{"--overwrite --yes --accept-omissions -o json", 0, `"written": 4`, "one later two"},
	} {
		got := miructl(t, "", c.pd.addr, c.words("import redis "+addr+" --source-password-file @password "+step.flags)...)
		if got.code != step.code || !strings.Contains(got.out+got.err, step.says) {
			t.Fatalf("%s: %+v", step.flags, got)
		}
		var values []string
		for line := range strings.Lines(miructl(t, "", c.pd.addr, "kv", "scan", "--strings-only").out) {
			values = append(values, strings.Fields(line)[1])
		}
		if holds := strings.Join(values, " "); holds != step.holds {
			t.Fatalf("after %s the cluster holds %q", step.flags, holds)
		}
	}
	c.expect("kv get cart", 0, "f\tv\n")
	c.expect("kv scan --strings-only --format jsonl", 0, "unix-ms:4611686018427387904")
	if list, _ := os.ReadFile(c.dir + "/list"); string(list) != "set with a field or member over 4 MiB\twide\n" {
		t.Errorf("the list of omissions is %q", list)
	}
}

func TestEndToEndAQueueInUseIsNotImportedInParts(t *testing.T) {
	t.Parallel()
	const jobs = 20_000
	addr := redistest.Redis(t)
	source := redis.NewClient(&redis.Options{Addr: addr})
	defer source.Close()
	if err := source.Eval(t.Context(), `for i = 1, ARGV[1] do redis.call('rpush', 'queue', i) end return 1`, nil, jobs).Err(); err != nil {
		t.Fatal(err)
	}
	c := console{startCluster(t, 1, 2), t.TempDir()}
	c.expect("kv scan", 0, "")
	ctx, stop := context.WithCancel(t.Context())
	var worker sync.WaitGroup
	defer worker.Wait()
	defer stop()
	worker.Go(func() {
		for ctx.Err() == nil {
			source.LMove(ctx, "queue", "queue", "left", "right")
		}
	})
	c.expect("import redis "+addr, 7, "nothing was imported: the source has changed meanwhile")
	c.expect("import redis "+addr+" --allow-incomplete", 0, "compared 1 key: the source has changed meanwhile")
	target := redis.NewClient(&redis.Options{Addr: c.router.redis})
	defer target.Close()
	copied, err := target.LRange(t.Context(), "queue", 0, -1).Result()
	if len(copied) != jobs {
		t.Fatalf("the copy has %d jobs: %v", len(copied), err)
	}
	first, _ := strconv.Atoi(copied[0])
	for i, job := range copied {
		if job != strconv.Itoa((first+i-1)%jobs+1) {
			t.Fatalf("job %s is at the index %d of a queue that begins with %d", job, i, first)
		}
	}
}
