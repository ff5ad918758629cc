package importer

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/tools/internal/clustertest"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// fillCollections writes each type small, and with several pages and pieces.
func (s redisServer) fillCollections() {
	s.do("eval", `for i = 1, 2600 do
		redis.call('hset', 'hash', 'f'..i, i) redis.call('sadd', 'set', 'm'..i) redis.call('zadd', 'zset', i / 7, 'm'..i)
		redis.call('rpush', 'list', i % 9) redis.call('xadd', 'stream', i..'-1', 'f', i, 'f', '') end return 1`, 0)
	for _, command := range []string{
		"hset small/hash z 1 a \x00\xff", "sadd small/set 3 1 2", "zadd small/zset -inf a inf b -0 c 5e-324 d 1e300 e 0.1 f", "rpush small/list b a b",
		"xgroup create stream workers 0", "xgroup create stream idle $", "xgroup createconsumer stream idle new",
		"xreadgroup group workers ann count 700 streams stream >", "xclaim stream workers bob 0 5-1 idle 3600000", "xack stream workers 1-1", "xdel stream 9-1",
		"xgroup create empty g $ mkstream", "xadd last 18446744073709551615-18446744073709551615 f v", "pfadd sketch a b c", "expire hash 3600",
	} {
		s.do(argsOf(command)...)
	}
}

func argsOf(command string) (args []any) {
	for word := range strings.SplitSeq(command, " ") {
		args = append(args, word)
	}
	return args
}

func importInto(t *testing.T, target Target, from taken) (kept int64, found []bulk.Difference) {
	t.Helper()
	var written, compared Progress
	kept = check[int64](t)(target.Write(t.Context(), from.Dataset, &written))
	found = check[[]bulk.Difference](t)(target.Compare(t.Context(), from.Dataset, &compared))
	if all := from.Keys + from.Elements; written.Done() != all || (len(found) == 0 && compared.Done() != all) {
		t.Errorf("the progress ends at %d and %d of %d", written.Done(), compared.Done(), all)
	}
	return kept, found
}

func TestImportedCollectionsAnswerAsInRedis(t *testing.T) {
	s, to := startRedis(t), clustertest.New(t)
	s.fillCollections()
	s.do("acl", "setuser", "ann", "on", ">s3cret", "~*", "+@read", "+info")
	s.plain.User, s.plain.Password = "ann", "s3cret"
	got := take(t, NewRedis(s.plain, Database{}), "")
	if _, found := importInto(t, Target{Cluster: to}, got); len(found) > 0 || got.Collections != 11 || len(got.Omitted) > 0 {
		t.Fatalf("%+v differs in %+v", got.Summary, found)
	}
	for _, command := range []string{
		"hlen hash", "hget hash f2600", "hgetall small/hash", "scard set", "smembers small/set", "zrange zset 0 -1", "zrange small/zset 0 -1",
		"zcount small/zset (0 0.1", "lrange list 0 -1", "lrange small/list 0 -1", "xrange stream - +", "xpending stream workers", "xlen empty",
		"xrange last - +", "xinfo groups empty", "xclaim stream workers eve 3000000 4-1 5-1 justid", "xreadgroup group workers eve count 1 streams stream >",
		"xgroup createconsumer stream idle new", "pfcount sketch", "persist hash", "persist set",
	} {
		want, has := s.admin.Do(t.Context(), argsOf(command)...), to.Redis.Do(t.Context(), argsOf(command)...)
		if want.Err() != nil || !reflect.DeepEqual(has.Val(), want.Val()) {
			t.Errorf("%s: %.200s, %v; in Redis %.200s, %v", command, fmt.Sprint(has.Val()), has.Err(), fmt.Sprint(want.Val()), want.Err())
		}
	}

	// A merge completes a half-loaded key, and reports each other change.
	half := client.Piece{Type: client.TypeSet, Elements: []client.Element{{[]byte("m1")}}}
	check[client.Write](t)(to.Load(t.Context(), []byte("set"), half))
	for _, command := range []string{"lmove small/list small/list left right", "set small/set text", "zincrby zset 1 m9", "del sketch", "sadd sketch a"} {
		check[any](t)(to.Redis.Do(t.Context(), argsOf(command)...).Result())
	}
	kept, found := importInto(t, Target{Cluster: to, KeepExisting: true}, got)
	var keys []string
	for _, d := range found {
		keys = append(keys, string(d.Key))
	}
	if want := []string{"sketch", "hash", "small/list", "small/set", "stream", "zset"}; kept != got.Keys-1 || !slices.Equal(keys, want) {
		t.Errorf("kept %d; %q differ, want %q", kept, keys, want)
	}
	if _, found := importInto(t, Target{Cluster: to}, got); len(found) > 0 {
		t.Errorf("after overwriting: %+v", found)
	}
}

// batchesOnly fails the test at a call for one collection.
type batchesOnly struct {
	Cluster
	t *testing.T
}

func (c batchesOnly) Dump(ctx context.Context, key []byte, from client.Source) iter.Seq2[client.Piece, error] {
	c.t.Errorf("%s is dumped alone", key)
	return c.Cluster.Dump(ctx, key, from)
}

func (c batchesOnly) Load(ctx context.Context, key []byte, p client.Piece, options ...client.WriteOption) (client.Write, error) {
	c.t.Errorf("%s is loaded alone", key)
	return c.Cluster.Load(ctx, key, p, options...)
}

func TestSmallCollectionsAreWrittenAndComparedInBatches(t *testing.T) {
	const keys = 150
	s, to := startRedis(t), clustertest.New(t)
	s.do("eval", `for i = 1, ARGV[1] do redis.call('hset', i, 'f', i) end return redis.call('expire', 1, 3600)`, 0, keys)
	got := take(t, NewRedis(s.plain, Database{}), "")
	target := Target{Cluster: batchesOnly{to, t}, Options: bulk.Options{Inflight: 256}, KeepExisting: true}
	if kept, found := importInto(t, target, got); kept != 0 || len(found) > 0 {
		t.Errorf("kept %d; %+v differ", kept, found)
	}
	check[int64](t)(to.Redis.HSet(t.Context(), "7", "f", "other").Result())
	if kept, found := importInto(t, target, got); kept != keys || len(found) != 1 || string(found[0].Key) != "7" {
		t.Errorf("after a change: kept %d; %+v differ", kept, found)
	}
}

func TestACollectionBeyondTheLimitsIsListedAndOneAtThemIsCarried(t *testing.T) {
	s := startRedis(t)
	for excess := range 2 {
		name, value := strings.Repeat("n", collection.MaxName+excess), strings.Repeat("v", collection.MaxValue+excess)
		key := func(kind string) string { return fmt.Sprint(kind, excess) }
		s.do("hset", key("field"), "short", 1, name, 1)
		s.do("hset", key("value"), "f", value)
		s.do("hset", key("both"), name[:collection.MaxName], value[:collection.MaxField-collection.MaxName+excess])
		s.do("zadd", key("member"), 1, name)
		s.do("rpush", key("list"), "first", name, value)
		s.do("xadd", key("entry"), "*", "f", value[6:]) // the lengths count too
		s.do("xgroup", "create", key("group"), name[:collection.MaxGroupName+excess], "$", "mkstream")
	}
	want := map[string]int64{
		"hash with a field or member over 4 MiB": 1, "hash with a value over 4 MiB": 1, "zset with a field or member over 4 MiB": 1,
		"list with a value over 4 MiB": 1, "stream with an entry over 4 MiB": 1, "stream with a group or consumer name over 1 KiB": 1,
		"hash with a field and its value over 4160 KiB together": 1,
	}
	got := take(t, NewRedis(s.plain, Database{}), "")
	got.expectOmitted(t, want)
	if _, found := importInto(t, Target{Cluster: clustertest.New(t)}, got); len(found) > 0 || got.Collections != 7 {
		t.Errorf("%+v differs in %+v", got.Summary, found)
	}
}

// The server closes a connection whose replies exceed its limit.
func TestLargeElementsAreReadInSmallPages(t *testing.T) {
	const elements = 200
	s := startRedis(t)
	s.do("eval", `for i = 1, ARGV[1] do
		redis.call('rpush', 'list', ARGV[2]) redis.call('hset', 'hash', i, ARGV[2]) redis.call('xadd', 'stream', '*', 'f', ARGV[2]) end return 1`,
		0, elements, strings.Repeat("v", 64<<10))
	s.do("config", "set", "client-output-buffer-limit", "normal 8mb 0 0")
	const streamCounters = 1
	if got := take(t, NewRedis(s.plain, Database{}), ""); got.Elements != 3*elements+streamCounters {
		t.Errorf("%+v", got.Summary)
	}
}

func TestNoBatchStartsAfterAnError(t *testing.T) {
	s := startRedis(t)
	s.do("eval", `for i = 1, 3 do redis.call('hset', i, 'f', i) end return 1`, 0)
	got := take(t, NewRedis(s.plain, Database{}), "")
	waittest.InVirtualTime(t, func(t *testing.T) {
		started, refused := 0, errors.New("refused")
		err := Target{}.eachBatch(t.Context(), got.Dataset, true, func([]spooled) error {
			started++
			synctest.Wait() // until the next batch waits for its turn
			return refused
		})
		if started != 1 || err != refused {
			t.Errorf("%d batches have started: %v", started, err)
		}
	})
}
