package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// migrateDueJobs sends the commands that each worker of Laravel sends when it polls.
const migrateDueJobs = `local delayed, ready, signals = KEYS[1], KEYS[2], KEYS[3]
local due = redis.call('zrangebyscore', delayed, '-inf', ARGV[1])
if #due == 0 then return due end
redis.call('zremrangebyrank', delayed, 0, #due - 1)
local moved = 0
while moved < #due do
	local count = math.min(100, #due - moved)
	redis.call('rpush', ready, unpack(due, moved + 1, moved + count))
	for _ = 1, count do redis.call('rpush', signals, 1) end
	moved = moved + count
end
return due`

func TestEndToEndABacklogMovesWholeWhileItsLeaderIsKilled(t *testing.T) {
	if testing.Short() {
		t.Skip("it moves 30 MB")
	}
	const due, later = 30_000, 1000
	c := startCluster(t, 3, 1, "--memory=1GiB")
	router := c.startRouterInNamespace("jobs")
	r := redis.NewClient(&redis.Options{Addr: router.redis, ReadTimeout: 4 * time.Minute, MaxRetries: -1})
	defer r.Close()
	job := func(i int) string { return fmt.Sprintf("%06d", i) + strings.Repeat("x", 1018) }
	for first := 0; first < due+later; first += 1000 {
		jobs := make([]redis.Z, 1000)
		for i := range jobs {
			jobs[i] = redis.Z{Score: float64(first + i), Member: job(first + i)}
		}
		eventually(t, time.Minute, "jobs to be added", func() error { return r.ZAdd(t.Context(), "delayed", jobs...).Err() })
	}

	leader := c.stores[c.shardList()[0].LeaderStore-1]
	ctx, stop := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	defer workers.Wait()
	defer stop()
	for range 4 {
		workers.Go(func() {
			for ctx.Err() == nil {
				moved, err := r.Eval(ctx, migrateDueJobs, []string{"delayed", "ready", "notify"}, due-1).StringSlice()
				t.Logf("a worker has moved %d jobs: %v", len(moved), err)
				if err == nil {
					return
				}
			}
		})
	}
	// Each of the 33 pieces counts as a transaction.
	eventually(t, 3*time.Minute, "the first pieces", func() error {
		if sent := router.metric(t, "miruvor_router_requests_total", `"txn"`); sent < 8 {
			return fmt.Errorf("%v transactions were sent", sent)
		}
		return nil
	})
	leader.kill()
	t.Logf("the leader was killed after %v transactions", router.metric(t, "miruvor_router_requests_total", `"txn"`))

	const count = "return {redis.call('zcard','delayed'), redis.call('llen','ready'), redis.call('llen','notify')}"
	eventually(t, 5*time.Minute, "the jobs to move", func() error {
		switch got, err := r.Eval(ctx, count, nil).Int64Slice(); {
		case err != nil:
			return err
		case slices.Equal(got, []int64{due + later, 0, 0}):
			return fmt.Errorf("%d jobs are delayed", got[0])
		case !slices.Equal(got, []int64{later, due, due}):
			t.Fatalf("the jobs have moved in part: %v", got)
		}
		return nil
	})
	for first := 0; first < due; first += 2000 {
		var jobs []string
		eventually(t, time.Minute, "the jobs to be read", func() (err error) {
			jobs, err = r.LRange(ctx, "ready", int64(first), int64(first+1999)).Result()
			return err
		})
		for i := range 2000 {
			if jobs[i] != job(first+i) {
				t.Fatalf("job %d is %.10s", first+i, jobs[i])
			}
		}
	}
}
