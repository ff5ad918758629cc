package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/shard/collection"
)

// patientRedis waits long for each reply, and repeats no command.
type patientRedis struct {
	t      *testing.T
	client *redis.Client
}

func startForLargeCommands(t *testing.T) patientRedis {
	r := redis.NewClient(&redis.Options{Addr: startCluster(t, 1, 1).router.redis, Protocol: 2, ReadTimeout: time.Minute, MaxRetries: -1})
	t.Cleanup(func() { r.Close() })
	return patientRedis{t, r}
}

func (r patientRedis) do(args ...any) any {
	r.t.Helper()
	got, err := r.client.Do(r.t.Context(), args...).Result()
	if err != nil {
		r.t.Fatalf("%.60v: %v", args[:2], err)
	}
	return got
}

func (r patientRedis) expect(want any, args ...any) {
	r.t.Helper()
	if got := fmt.Sprint(r.do(args...)); got != fmt.Sprint(want) {
		r.t.Fatalf("%.60v replies %.60q (%d bytes), want %.60v", args[:2], got, len(got), want)
	}
}

func TestEndToEndWhatAListAcceptsCanBeAMemberOrField(t *testing.T) {
	t.Parallel()
	r := startForLargeCommands(t)
	for _, size := range []int{70_000, collection.MaxValue} {
		first, second := strings.Repeat("j", size-1)+"1", strings.Repeat("j", size-1)+"2"
		for _, job := range []string{second, first} {
			r.expect(1, "rpush", "q", job)
			r.expect(1, "eval", "return redis.call('ZADD',KEYS[2],1,redis.call('LPOP',KEYS[1]))", 2, "q", "taken")
		}
		r.expect(1, "zrank", "taken", second)
		r.expect([]any{first, 1}, "zpopmin", "taken")
		r.expect([]any{0, []any{second, 1}}, "zscan", "taken", 0)
		r.expect("OK", "restore", "copy", 0, r.do("dump", "taken"))
		r.expect([]any{"copy", second, 1}, "bzpopmin", "copy", 0)
		r.expect(1, "zrem", "taken", second)

		if _, err := r.client.TxPipelined(t.Context(), func(p redis.Pipeliner) error {
			p.SAdd(t.Context(), "s", first)
			return p.HSet(t.Context(), "h", "small", "v").Err()
		}); err != nil {
			t.Fatal(err)
		}
		r.expect([]any{first}, "sinter", "s", "s")
		r.expect(1, "sunionstore", "union", "s")
		r.expect(1, "srem", "s", first)
		r.expect(first, "spop", "union")

		r.expect(1, "hset", "h", first, "v")
		r.expect([]any{"small", first}, "hkeys", "h")
		r.expect([]any{1}, "hpexpire", "h", 100, "fields", 1, first)
		waittest.Until(t, "the field to expire", func() bool { return r.do("hlen", "h") == int64(1) })
	}
}

func TestEndToEndABacklogIsTrimmedAtOnceAndItsSpaceReturns(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	r := startForLargeCommands(t)
	member := func(i int) string { return fmt.Sprintf("%-300d", i) }
	for from := 0; from < 120_000; from += 1000 {
		add := []any{"zadd", "jobs"}
		for i := from; i < from+1000; i++ {
			add = append(add, i, member(i))
		}
		r.expect(1000, add...)
	}
	usage := func() int64 { return r.do("memory", "usage", "jobs").(int64) }
	full := usage()
	r.expect(60_000, "zremrangebyscore", "jobs", "-inf", 59_999)
	r.expect(30_000, "eval", "return redis.call('ZREMRANGEBYRANK',KEYS[1],0,29999)", 1, "jobs")
	r.expect([]any{nil, nil, 90_000}, "zmscore", "jobs", member(0), member(89_999), member(90_000))
	r.expect(1, "zadd", "jobs", 0, member(0))
	eventually(t, 3*time.Minute, "the space returns", func() error {
		if now := usage(); now > full*27/100 {
			return fmt.Errorf("a quarter of the members take %d of %d bytes", now, full)
		}
		return nil
	})
	r.expect(30_001, "zcard", "jobs")
}
