package scripts

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/tools/internal/usage"
)

// workload is a call that adds one to a key, and gives it a TTL that outlasts the run.
type workload struct {
	name string
	keys int
	call func(ctx context.Context, p redis.Pipeliner, key string)
}

var limiterOnManyKeys = workload{"rate limiter, 10,000 keys", 10_000, limit}

var workloads = []workload{
	limiterOnManyKeys,
	{"rate limiter, one key", 1, limit},
	{"MULTI of two writes", 10_000, multi},
}

const windowMs = 24 * 3600 * 1000

var limiter = redis.NewScript(`
local count = redis.call('INCR', KEYS[1])
if count == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
return {count, redis.call('PTTL', KEYS[1])}`)

func limit(ctx context.Context, p redis.Pipeliner, key string) {
	limiter.EvalSha(ctx, p, []string{key}, windowMs)
}

func multi(ctx context.Context, p redis.Pipeliner, key string) {
	p.Do(ctx, "MULTI")
	p.Do(ctx, "INCR", key)
	p.Do(ctx, "PEXPIRE", key, windowMs)
	p.Do(ctx, "EXEC")
}

type measurement struct {
	micros    []int64 // of each call, sorted
	took, cpu time.Duration
}

func measure(ctx context.Context, c Config, s system, w workload) (m measurement, err error) {
	keys, prefix := make([]string, w.keys), rand.Uint32()
	for i := range keys {
		keys[i] = fmt.Sprintf("%08x:%07d", prefix, i)
	}
	clients := make([]*redis.Client, c.Callers)
	for i := range clients {
		clients[i] = redis.NewClient(&redis.Options{
			Addr: s.addrs[i%len(s.addrs)], PoolSize: 1, MaxRetries: -1, ReadTimeout: time.Minute, DisableIdentity: true,
			MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
		})
		defer clients[i].Close()
		if err := limiter.Load(ctx, clients[i]).Err(); err != nil {
			return m, err
		}
	}
	before, err := usage.Take(s.cluster.Processes)
	if err != nil {
		return m, err
	}
	var group errgroup.Group
	began, micros := time.Now(), make([][]int64, len(clients))
	for i, client := range clients {
		group.Go(func() (err error) {
			micros[i], err = w.repeat(ctx, client, keys, s.wait, began.Add(c.Duration))
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return m, err
	}
	m.took, m.micros = time.Since(began), slices.Concat(micros...)
	if m.cpu, err = cpuSince(before, s.cluster.Processes); err != nil {
		return m, err
	}
	slices.Sort(m.micros)
	return m, checkSum(ctx, clients[0], keys, len(m.micros))
}

// repeat makes at least one call.
func (w workload) repeat(ctx context.Context, client *redis.Client, keys []string, wait bool, end time.Time) (micros []int64, err error) {
	for err == nil && (micros == nil || time.Now().Before(end)) {
		began, p := time.Now(), client.Pipeline()
		w.call(ctx, p, keys[rand.N(len(keys))])
		if wait {
			p.Do(ctx, "WAIT", 1, 0)
		}
		_, err = p.Exec(ctx)
		micros = append(micros, time.Since(began).Microseconds())
	}
	return micros, err
}

func cpuSince(before []usage.Sample, processes []usage.Process) (cpu time.Duration, err error) {
	after, err := usage.Take(processes)
	if err != nil {
		return 0, err
	}
	spent, err := usage.Between(before, after)
	for _, s := range spent {
		cpu += s.CPU
	}
	return cpu, err
}

func checkSum(ctx context.Context, client *redis.Client, keys []string, calls int) error {
	values, err := client.MGet(ctx, keys...).Result()
	if err != nil {
		return err
	}
	sum := 0
	for _, value := range values {
		n, _ := strconv.Atoi(fmt.Sprint(value)) // a missing key counts as 0
		sum += n
	}
	if sum != calls {
		return fmt.Errorf("safety violation: the counters add up to %d after %d calls", sum, calls)
	}
	return nil
}
