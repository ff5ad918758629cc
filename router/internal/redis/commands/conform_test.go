package commands_test

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

// Random command sequences run here and on a redis-server. Replies must match byte for byte,
// except where docs/reference/redis.md lists a difference.
func TestRepliesMatchRedis(t *testing.T) { withBothThresholds(t, compareReplies) }

func compareReplies(t *testing.T) {
	redis := redistest.Redis70(t)
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	seeds, steps := 40, 500
	if testing.Short() {
		seeds = 2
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
			redistest.Run(t, theirs, ours, redistest.Databases(seed, steps/4))
		})
	}
}

// withBothThresholds runs a test twice. The second time, small data takes the paths of large data.
func withBothThresholds(t *testing.T, test func(*testing.T)) {
	t.Helper()
	t.Run("normal", test)
	t.Run("tiny", func(t *testing.T) {
		t.Cleanup(threshold.UseTiny())
		test(t)
	})
}
