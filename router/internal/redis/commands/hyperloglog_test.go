package commands_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

func hyperLogLogGenerator() generator {
	keys := []string{"p1", "p2", "{t}p"}
	return generator{keys, formsOf("pfadd K; pfadd K E...; pfadd K E...; pfcount K; pfcount K...; pfmerge K...; sadd K E", map[string][]string{
		"K": keys, "E": append(strings.Fields(resptest.Numbered("element:", 30)), "''"),
	})}
}

// The sizes cover the sparse encoding, the change to the dense one, and full registers.
func TestHyperLogLogsMoveBetweenRedisAndHere(t *testing.T) {
	theirs, ours := redistest.Dial(t, redistest.Redis(t)), resptest.Dial(t, resptest.NewStore(), nil)
	both := func(args ...string) {
		t.Helper()
		if want, got := theirs.Do(args...), ours.Do(args...); got != want {
			t.Fatalf("%.60q: %.60q, and Redis has %.60q", args, got, want)
		}
	}
	value := func(c *redistest.Conn, key string) string {
		_, text, _ := strings.Cut(c.Do("get", key), "\r\n")
		return strings.TrimSuffix(text, "\r\n")
	}
	for _, size := range []int{0, 1, 100, 1000, 2500, 80_000} {
		key := strconv.Itoa(size)
		both(strings.Fields("pfadd " + key + " " + resptest.Numbered(key, size))...)
		both("strlen", key)
		both("pfcount", key)
		ours.Do("set", "moved", value(theirs, key))
		theirs.Do("set", "moved", value(ours, key))
		both("pfcount", "moved")
		both("pfadd", "moved", "one more")
		both("pfcount", "moved")
		both("pfmerge", "all", "moved")
		both("pfcount", "all", key)
	}
	both("append", "100", "damage")
	both("pfcount", "100", "1")
	both("pfmerge", "all", "100")
}
