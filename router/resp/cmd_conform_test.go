package resp_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/redistest"
)

// Random command sequences run here and on a redis-server. Replies must match byte for byte,
// except where docs/reference/redis.md lists a difference.
func TestRepliesMatchRedis(t *testing.T) {
	redis := redistest.Redis(t)
	_, addr := serve(t, newFakeStore(), nil)
	seeds, steps := 40, 500
	if testing.Short() {
		seeds = 5
	}
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			theirs, ours := redistest.Dial(t, redis), redistest.Dial(t, addr)
			proto := fmt.Sprint(2 + seed%2)
			theirs.Do("hello", proto)
			ours.Do("hello", proto)
			theirs.Do("flushall")
			ours.Do("flushall")
			redistest.Run(t, theirs, ours, redistest.Sequence(seed, steps))
			redistest.Run(t, theirs, ours, redistest.Transactions(seed, steps/2))
			redistest.Run(t, theirs, ours, redistest.TransactionsOverAnyKeys(seed, steps/2))
		})
	}
}

// Scripts may call these since Redis 7.2.
var notInScriptsOfRedis70 = []string{"blmove", "blpop", "brpop", "brpoplpush", "bzpopmax", "bzpopmin"}

// matchRedis compares random sequences of the commands that draw makes, each way in both protocols.
func matchRedis(t *testing.T, keys []string, draw func(*rand.Rand) []string) {
	t.Helper()
	redis, store := redistest.Redis(t), newFakeStore()
	_, addr := serve(t, store, nil)
	var notInScripts []string
	if strings.Contains(redistest.Dial(t, redis).Do("command", "info", "blpop"), "noscript") {
		notInScripts = notInScriptsOfRedis70
	}
	seeds := 4
	if testing.Short() {
		seeds = 2
	}
	for seed := range uint64(seeds) {
		theirs, ours := redistest.Dial(t, redis), redistest.Dial(t, addr)
		proto := fmt.Sprint(2 + seed%2)
		theirs.Do("hello", proto)
		ours.Do("hello", proto)
		redistest.Run(t, theirs, ours, redistest.ThreeWays(seed, 400, keys, draw, notInScripts...))
	}
}
