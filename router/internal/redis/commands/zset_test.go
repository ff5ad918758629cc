package commands_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

var sortedSetKeys = []string{"z1", "z2", "z3", "{t}z"}

// Redis 7.0 and 7.2 write these scores, and their sums and products, alike.
var sortedSetWords = map[string][]string{
	"K":     sortedSetKeys,
	"SOME":  {"1 K", "1 K", "2 K K", "2 K K", "3 K K K", "N K"},
	"M":     {"a", "b", "c", "d", "e", "ab", "''", "10", "\x01\xff"},
	"SCORE": {"1", "1", "2", "3", "-2", "1.5", "-0.5", "1e2", "0x10", "4", "5", "inf", "-inf"},
	"PAIR":  {"SCORE M"},
	"BAD":   {"x", "nan", "''", "1e999"},
	"N":     {"0", "1", "2", "3", "100", "-1", "x"},
	"I":     {"0", "0", "1", "2", "100", "-1", "-1", "-2", "-100", "x"},
	"S":     {"-inf", "-inf", "+inf", "+inf", "(1", "(3", "(-inf", "(inf", "SCORE", "SCORE", "SCORE", "BAD"},
	"L":     {"-", "-", "+", "+", "[a", "(a", "[c", "(d", "[", "(", "a"},
	"LIMIT": {"limit 0 2", "LIMIT 1 -1", "limit 1 1", "limit I I", "limit 1"},
	"END":   {"min", "min", "MIN", "max", "max", "MAX", "left"},
	"COUNT": {"count N", "COUNT 2", "count 2", "count", "count 1 count 1"},
	"T":     {"0.001", "0.001", "0.001", "0.001", "-1", "x"},

	"CONDITION": {"nx", "XX", "gt", "LT", "ch", "incr"},
	"SCAN":      {"match a*", "MATCH ?", "count 1", "count 0", "type zset"},
	"RANGE":     {"withscores", "WITHSCORES", "LIMIT", "rev", "byscore"},
	"WEIGHT":    {"1", "2", "-1", "0.5", "inf", "x"},
	"COMBINE":   {"withscores", "withscores", "aggregate min", "AGGREGATE MAX", "aggregate sum", "aggregate x", "weights WEIGHT WEIGHT", "limit N"},
}

const addMembers = "zadd K PAIR...; zadd K PAIR... PAIR...; zadd K PAIR... PAIR...; zrange K 0 -1 withscores\n"

// Replies that are random are compared where the count leaves no choice.
func sortedSetGenerator() generator {
	return generator{sortedSetKeys, formsOf(addMembers+`zadd K CONDITION PAIR; zadd K CONDITION... PAIR...; zadd K PAIR BAD M; zadd K PAIR 1
		zincrby K PAIR; zincrby K BAD M; zrem K M...; zcard K; zscore K M; zmscore K M...; zrank K M; zrevrank K M
		zrandmember nokey; zrandmember nokey -2; zrandmember K 0; zrandmember K 100; zrandmember K 100 WITHSCORES; zrandmember K 1 other
		zscan K 0; zscan K 0 SCAN; zscan K x; zpopmin K; zpopmax K; zpopmin K N; zpopmax K N; zpopmin K 1 2
		zmpop SOME END; zmpop SOME END COUNT; bzpopmin K T; bzpopmax K T; bzpopmin K... T; bzpopmax K... T; bzmpop T SOME END COUNT`, sortedSetWords)}
}

func scoreRangeGenerator() generator {
	return generator{sortedSetKeys, formsOf(addMembers+`zcount K S S; zrange K I I; zrange K I I RANGE...; zrevrange K I I; zrevrange K I I RANGE
		zrange K S S byscore RANGE; zrange K S S byscore rev LIMIT withscores; zrangebyscore K S S; zrangebyscore K S S RANGE...
		zrevrangebyscore K S S; zrevrangebyscore K S S RANGE; zremrangebyrank K I I; zremrangebyscore K S S
		zrangestore K K I I; zrangestore K K I I RANGE; zrangestore K K S S byscore RANGE`, sortedSetWords)}
}

// Redis specifies these only for members with one score.
func memberRangeGenerator() generator {
	return generator{sortedSetKeys, formsOf(`zadd K 7 M 7 M 7 M; zadd K 7 M 7 M 7 M 7 M; zlexcount K L L; zremrangebylex K L L
		zrangebylex K L L; zrangebylex K L L RANGE; zrevrangebylex K L L; zrevrangebylex K L L LIMIT
		zrange K L L bylex; zrange K L L bylex RANGE...; zrangestore K K L L bylex RANGE`, sortedSetWords)}
}

func sortedSetAlgebraGenerator() generator {
	return generator{sortedSetKeys, formsOf(addMembers+`sadd K M... M...
		zunion SOME withscores; zunion SOME COMBINE...; zunion 2 K K weights WEIGHT WEIGHT withscores; zunionstore K SOME; zunionstore K SOME COMBINE
		zinter SOME withscores; zinter SOME COMBINE...; zinter 2 K K weights WEIGHT WEIGHT withscores; zinterstore K SOME; zinterstore K SOME COMBINE
		zdiff SOME; zdiff SOME COMBINE; zdiffstore K SOME; zdiffstore K SOME COMBINE; zintercard SOME; zintercard SOME limit N; zintercard SOME COMBINE`,
		sortedSetWords)}
}

// Redis 7.0 lacks WITHSCORE, and writes 0.1 with 17 digits.
func TestRanksWithScoresAreAsInRedis72(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	resptest.Exchange(t, c, "zadd z 0.1 a 2 b", ":2")
	for _, step := range [][2]string{
		{"zrank z a withscore", "*2\r\n:0\r\n$3\r\n0.1\r\n"},
		{"zrank z c withscore", "*-1\r\n"},
		{"zrank z a withscores", "-ERR syntax error\r\n"},
		{"zrank z a withscore more", "-ERR wrong number of arguments"},
		{"hello 3", "%"},
		{"zrevrank z a WITHSCORE", "*2\r\n:1\r\n,0.1\r\n"},
		{"zrevrank z c withscore", "_\r\n"},
	} {
		if got := c.Do(strings.Fields(step[0])...); !strings.HasPrefix(got, step[1]) {
			t.Errorf("%s replies %q, want %q", step[0], got, step[1])
		}
	}
}

func scoredMembers(prefix string, n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, " %d %s%d", i, prefix, i)
	}
	return b.String()
}

func TestAlgebraReadsLittleOfALargeSortedSet(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		store := resptest.NewStore()
		var received atomic.Int64
		c := resptest.Dial(t, resptest.Intercept(store, func(r *kvpb.Request) *kvpb.Response {
			response := store.Do(r)
			received.Add(int64(response.SizeVT()))
			return response
		}), nil)
		resptest.Exchange(t, c, "zadd large"+scoredMembers("m", 10_000)+"; sadd small m7 other", ":10000 :2")
		for command, want := range map[string]string{
			"zinter 2 large small withscores": "*2 m7 8", "zdiff 2 small large": "*1 other", "zinterstore both 2 large small": ":1",
			"zintercard 3 large missing small": ":0", "zrangestore part large 5000 5002": ":3",
		} {
			received.Store(0)
			resptest.Exchange(t, c, command, want)
			if n := received.Load(); n == 0 || n > 20<<10 {
				t.Errorf("%s has read %d bytes", command, n)
			}
		}
		resptest.Exchange(t, c, "zunionstore all 2 large small; zscore all m7; zintercard 2 all large; zintercard 2 all large limit 5000; zdiff 2 all large",
			":10001 8 :10000 :5000 *1 other")
	})
}

func TestASortedResultAboveTheLimitChangesNothing(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	for _, key := range []string{"a", "b"} {
		resptest.Exchange(t, c, "zadd "+key+scoredMembers(strings.Repeat(key, 60_000), 75), ":75")
	}
	resptest.Exchange(t, c, "set result old; zunionstore result 2 a b; get result", "+OK -ERR old")
}
