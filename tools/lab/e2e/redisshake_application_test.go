package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// largeList is in database 0, so it arrives early in a copy.
const largeList = "large:list"

// applicationShares has the percentage of the keys and steps for each database.
var applicationShares = map[int]int{0: 80, 3: 10, 15: 10}

// applicationData writes ARGV[1] small keys, and five collections with a tenth as many elements each. Its
// sessions expire during the copy unless the application renews them.
const applicationData = `
for i = 1, ARGV[1] / 5 do
	redis.call('set', 'page:'..i, string.rep('\0\255x', i % 60))
	redis.call('set', 'cache:'..i, i, 'ex', 3600 + i)
	redis.call('hset', 'user:'..i, 'name', 'n'..i, 'visits', i)
	redis.call('sadd', 'tags:'..i, i, 'a', 'b')
	redis.call('zadd', 'recent:'..i, i / 7, 'a', '-inf', 'b')
end
for i = 1, ARGV[1] / 10 do
	redis.call('rpush', 'large:list', i)
	redis.call('hset', 'large:hash', 'f'..i, i)
	redis.call('sadd', 'large:set', 'm'..i)
	redis.call('zadd', 'large:zset', i / 7, 'm'..i)
	redis.call('xadd', 'large:stream', i..'-1', 'f', i)
end
redis.call('xgroup', 'create', 'large:stream', 'workers', 0)
redis.call('xgroup', 'createconsumer', 'large:stream', 'workers', 'idle')
redis.call('xreadgroup', 'group', 'workers', 'ann', 'count', 50, 'streams', 'large:stream', '>')
redis.call('xdel', 'large:stream', '7-1')
redis.call('xgroup', 'create', 'events', 'workers', '$', 'mkstream')
for i = 1, 100 do
	redis.call('hset', 'session:'..i, 'user', i)
	redis.call('pexpire', 'session:'..i, 30 * i)
	redis.pcall('hexpire', 'user:'..i, 3600, 'fields', 1, 'name')
end
return 1`

// applicationSteps are what the application does. Commands that ";" joins run in a transaction, and N
// stands for a random number.
var applicationSteps = []string{
	"set page:N changed", "set cache:N N ex 7200", "set lock:N 1 nx px 200", "getex cache:N persist", "getdel page:N", "append log:N N", "mset a:N 1 b:N 2",
	"incr visits", "incrbyfloat sum 0.1", "setbit bits N 1", "bitfield fields incrby u8 #N 3", "bitop or bits:all bits fields", "pfadd seen N", "pfcount seen",
	"expire session:N 3600", "hincrby user:N visits 1", "hincrbyfloat user:N balance 0.25", "hset large:hash fN N", "hdel large:hash fN", "unlink recent:N",
	"sadd large:set nN", "spop large:set 2", "smove large:set tags:N mN", "sunionstore tags:all tags:N tags:N", "copy user:N copy:N db 5 replace", "move a:N 7",
	"zincrby large:zset 0.3 mN", "zadd due N jN", "bzpopmin due 0.01", "zunionstore top 2 due recent:N",
	"lpush jobs N", "lpush jobs N N", "blmove jobs active right left 0.01", "blpop jobs active 0.01", "blmpop 0.01 1 active left count 2", "lrem active 1 N",
	"sort jobs store sorted", "set temp N; rename temp moved:N", "decrby account:N 5; incrby account:N 5; rpush large:list N", "publish news N",
	"eval redis.call('hincrby',KEYS[1],'calls',1)redis.call('pexpire',KEYS[1],3600000)return(redis.call('lpush',KEYS[2],redis.call('time')[2])) 2 rate:N times",
	"xadd events * n N", "xadd events maxlen ~ 200 limit 100 * n N", "xreadgroup group workers cN count 2 block 10 streams events >",
	"xreadgroup group workers bob count 1 streams large:stream >", "xack large:stream workers N-1", "xautoclaim large:stream workers eve 0 N count 1",
}

// fieldExpirySteps need Redis 7.4 or Valkey 9.
var fieldExpirySteps = []string{"hexpire user:N 7200 fields 1 name", "hpersist user:N fields 1 name", "hset codes cN 1; hpexpire codes 3600000 fields 1 cN"}

func inDatabase(options redis.Options, database int) *redis.Client {
	options.DB, options.Protocol, options.ReadTimeout = database, 2, time.Minute
	return redis.NewClient(&options)
}

func fillApplicationData(t *testing.T, server redis.Options, keys int) {
	for database, share := range applicationShares {
		r := inDatabase(server, database)
		if err := r.Eval(t.Context(), applicationData, nil, keys*share/100).Err(); err != nil {
			t.Fatal(err)
		}
		r.Close()
	}
}

func runStep(ctx context.Context, r *redis.Client, step string) error {
	pipe := r.Pipeline()
	if strings.Contains(step, "; ") {
		pipe = r.TxPipeline()
	}
	for command := range strings.SplitSeq(step, "; ") {
		var args []any
		for word := range strings.FieldsSeq(command) {
			args = append(args, strings.ReplaceAll(word, "N", strconv.Itoa(1+rand.N(100))))
		}
		pipe.Do(ctx, args...)
	}
	if _, err := pipe.Exec(ctx); err != nil && !errors.Is(err, redis.Nil) {
		return fmt.Errorf("%s: %w", step, err)
	}
	return nil
}

// startApplication starts a writer for each database.
func startApplication(t *testing.T, server redis.Options, stepsPerSecond int) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	for database, share := range applicationShares {
		writers.Go(func() {
			r := inDatabase(server, database)
			defer r.Close()
			steps := applicationSteps
			if hasFieldExpiry(t, r) {
				steps = slices.Concat(steps, fieldExpirySteps)
			}
			pace := time.NewTicker(100 * time.Second / time.Duration(stepsPerSecond*share))
			defer pace.Stop()
			for ; ctx.Err() == nil; <-pace.C {
				if err := runStep(context.WithoutCancel(ctx), r, steps[rand.N(len(steps))]); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	stop = func() {
		cancel()
		writers.Wait()
	}
	t.Cleanup(stop)
	return stop
}

func hasFieldExpiry(t *testing.T, r *redis.Client) bool {
	return r.HPExpireTime(t.Context(), "absent", "f").Err() == nil
}

func runApplicationOnce(t *testing.T, server redis.Options) {
	r := inDatabase(server, 0)
	defer r.Close()
	for _, step := range applicationSteps {
		if err := runStep(t.Context(), r, step); err != nil {
			t.Error(err)
		}
	}
}

// expectSameData compares two servers through the Redis protocol, so it shares no code with miructl.
func expectSameData(t *testing.T, source, target redis.Options) {
	t.Helper()
	for database := range 16 {
		from, to := inDatabase(source, database), inDatabase(target, database)
		fieldExpiry := hasFieldExpiry(t, from)
		want, has := readDatabase(t, from, fieldExpiry), readDatabase(t, to, fieldExpiry)
		from.Close()
		to.Close()
		for key, w := range want {
			if h := has[key]; h.value != w.value || max(h.expiryMs-w.expiryMs, w.expiryMs-h.expiryMs) > 5000 {
				t.Fatalf("database %d: %s holds %.300q until %d, in Redis %.300q until %d", database, key, h.value, h.expiryMs, w.value, w.expiryMs)
			}
		}
		if len(has) != len(want) {
			t.Fatalf("database %d has %d keys, in Redis %d", database, len(has), len(want))
		}
	}
}

type heldValue struct {
	value    string
	expiryMs int64
}

// readDatabase leaves out the keys that are about to expire.
func readDatabase(t *testing.T, r *redis.Client, fieldExpiry bool) map[string]heldValue {
	ctx, held := t.Context(), map[string]heldValue{}
	keys, err := r.Keys(ctx, "*").Result()
	if err != nil {
		t.Fatal(err)
	}
	for page := range slices.Chunk(keys, 500) {
		pipe := r.Pipeline()
		types, expiries := make([]*redis.StatusCmd, len(page)), make([]*redis.Cmd, len(page))
		for i, key := range page {
			types[i], expiries[i] = pipe.Type(ctx, key), pipe.Do(ctx, "pexpiretime", key)
		}
		if _, err := pipe.Exec(ctx); err != nil {
			t.Fatal(err)
		}
		values := map[string]func() string{}
		for i, key := range page {
			if ms, _ := expiries[i].Int64(); ms == -1 || time.Until(time.UnixMilli(ms)) > time.Minute {
				held[key] = heldValue{expiryMs: ms}
				values[key] = askValue(ctx, pipe, key, types[i].Val(), fieldExpiry)
			}
		}
		if _, err := pipe.Exec(ctx); err != nil {
			t.Fatal(err)
		}
		for key, value := range values {
			held[key] = heldValue{value(), held[key].expiryMs}
		}
	}
	return held
}

// askValue queues the reads of a key. Its result describes the value after the pipeline has run.
func askValue(ctx context.Context, pipe redis.Pipeliner, key, kind string, fieldExpiry bool) func() string {
	switch kind {
	case "string":
		return pipe.Get(ctx, key).Val
	case "list":
		return pipe.LRange(ctx, key, 0, -1).String
	case "set":
		members := pipe.SMembersMap(ctx, key)
		return func() string { return fmt.Sprint(members.Val()) }
	case "zset":
		members := pipe.ZRangeWithScores(ctx, key, 0, -1)
		return func() string { return fmt.Sprint(members.Val()) }
	case "hash":
		fields, expiries := pipe.HGetAll(ctx, key), new(redis.IntSliceCmd)
		if fieldExpiry {
			expiries = pipe.HPExpireTime(ctx, key, "name", "visits", "c1", "c2", "c3")
		}
		return func() string { return fmt.Sprint(fields.Val(), expiries.Val()) }
	}
	info := pipe.Do(ctx, "xinfo", "stream", key, "full", "count", 0)
	return func() string { return describeStream(info.Val()) }
}

// describeStream prints a reply of XINFO without times, estimates and the layout in memory.
func describeStream(reply any) string {
	list, ok := reply.([]any)
	if !ok {
		if n, isNumber := reply.(int64); isNumber && n > time.Now().Add(-time.Hour).UnixMilli() {
			return "time"
		}
		return fmt.Sprint(reply)
	}
	var words []string
	for i := 0; i < len(list); i++ {
		switch list[i] {
		case "radix-tree-keys", "radix-tree-nodes", "recorded-first-entry-id", "entries-read", "lag", "seen-time", "active-time":
			i++
		default:
			words = append(words, describeStream(list[i]))
		}
	}
	return "[" + strings.Join(words, " ") + "]"
}
