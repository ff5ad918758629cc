package commands_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

func listGenerator() generator {
	keys := []string{"l1", "l2", "l3", "{t}l"}
	return generator{keys, formsOf(`lpush K V...; rpush K V...; lpush K V... V...; rpush K V... V...; lpushx K V...; rpushx K V...
		lpop K; rpop K; lpop K N; rpop K N; lpop K 1 2; llen K; lrange K I I; lrange K 0 -1; ltrim K I I; lindex K I; lset K I V
		linsert K WHERE V V; lrem K I V; lpos K V; lpos K V OPTION...; lmove K K END END; rpoplpush K K
		lmpop SOME END; lmpop SOME END COUNT; blpop K T; brpop K T; blpop K... T; brpop K... T
		blmove K K END END T; brpoplpush K K T; blmpop T SOME END; blmpop T SOME END COUNT`, map[string][]string{
		"K":      keys,
		"SOME":   {"1 K", "1 K", "2 K K", "2 K K", "3 K K K", "N K"},
		"V":      {"a", "a", "b", "c", "''", "10", "\x00\xff", strings.Repeat("long", 400)},
		"N":      {"0", "1", "2", "5", "100", "-1", "x"},
		"I":      {"0", "1", "2", "4", "100", "-1", "-2", "-5", "-100", "x"},
		"WHERE":  {"before", "AFTER", "after", "beside"},
		"END":    {"left", "left", "LEFT", "right", "right", "RIGHT", "min"},
		"OPTION": {"rank I", "RANK 2", "rank -1", "count N", "count 0", "maxlen N", "rank", "other 1"},
		"COUNT":  {"count N", "COUNT 2", "count 2", "count", "count 1 count 1"},
		"T":      {"0.001", "0.001", "0.001", "0.001", "-1", "x"},
	})}
}

func TestAMoveWithinAListKeepsItsExpiry(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	resptest.Exchange(t, c, "rpush l a; expire l 1000; rpoplpush l l; lmove l l left left; persist l", ":1 :1 a a :1")
}

func TestAMoveThatFailsLeavesTheElement(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	resptest.Exchange(t, c, "rpush l a; set s x; rpoplpush l s; rpoplpush l "+strings.Repeat("k", 5000)+"; lrange l 0 -1", ":1 +OK -WRONGTYPE -ERR *1 a")
}

func TestEveryPopReturnsALargeElement(t *testing.T) {
	c, large := resptest.Dial(t, resptest.NewStore(), nil), strings.Repeat("v", 200<<10)
	for _, pop := range []string{"lpop l", "rpop l 2", "blpop l 1", "brpop none l 1", "lmpop 1 l left", "lmove l other left left"} {
		c.Do("rpush", "l", large)
		if got := c.Do(strings.Fields(pop)...); strings.Count(got, large) != 1 {
			t.Errorf("%s replies %.100q", pop, got)
		}
		resptest.Exchange(t, c, "exists l", ":0")
	}
}

// Redis 7.0 refuses these in scripts, so the replies are those of 7.2.
func TestBlockingPopsReturnAtOnceInAScript(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	resptest.Exchange(t, c, "rpush l a b c d; zadd z 1 a 2 b", ":4 :2")
	for _, step := range [][2]string{
		{"blpop none l 0", "*2 l a"},
		{"brpop l 0", "*2 l d"},
		{"blmove l m left right 0", "b"},
		{"brpoplpush l m 0", "c"},
		{"bzpopmax z 0", "*3 z b 2"},
		{"bzpopmin none z 0", "*3 z a 1"},
	} {
		call := append([]string{"eval", "return redis.call(unpack(ARGV))", "0"}, strings.Fields(step[0])...)
		if got := resptest.Brief(c.Do(call...)); got != step[1] {
			t.Errorf("%s replies %q, want %q", step[0], got, step[1])
		}
		call[slices.IndexFunc(call, func(arg string) bool { return arg == "l" || arg == "z" })] = "none"
		if got := c.Do(call...); got != "$-1\r\n" {
			t.Errorf("%s replies %q without elements", step[0], got)
		}
	}
}
