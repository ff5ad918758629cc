package scorecard

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

const (
	expiryTTL = 2 * time.Second
	// expiryWarmup is how long keys are written before the measurement begins. It exceeds the TTL, so that keys are
	// already expiring by then.
	expiryWarmup = expiryTTL + time.Second

	pipelines, pipelineSets = 16, 32
)

// expiry compares the CPU time of SETs with and without a short TTL. Each measurement gets a new cluster. Otherwise
// keys from one measurement would expire during the next, and add to its CPU time.
func (r *run) expiry(ctx context.Context) error {
	cells := map[time.Duration]*result.Cell{0: {}, expiryTTL: {}}
	for round := range r.Rounds {
		r.Say("round %d of %d: SET without and with a TTL", round+1, r.Rounds)
		for _, ttl := range []time.Duration{0, expiryTTL} {
			micros, err := r.costOfSet(ctx, ttl)
			if err != nil {
				return err
			}
			cells[ttl].AddCost(micros)
		}
	}
	one := row{name: "expiry", work: "pipelined SET with a TTL of 2 s, while keys expire", against: "without a TTL", target: 2}
	r.rows = append(r.rows, one.compare(cpu, cells[expiryTTL], cells[0]))
	return nil
}

// costOfSet measures the servers' CPU time per SET, including the later removal of the expired key. Each SET writes a
// new key, because overwriting a key would renew its TTL and avoid that removal.
func (r *run) costOfSet(ctx context.Context, ttl time.Duration) (micros float64, _ error) {
	running, err := r.StartMiruvor(ctx)
	if err != nil {
		return 0, err
	}
	defer running.Stop()
	client := redis.NewClient(runner.RedisOptions(running.Endpoints("miruvor-redis")[0], pipelines))
	defer client.Close()
	l := runner.Load{Cluster: running, Callers: pipelines, Call: func(ctx context.Context, _ int) error {
		pipe := client.Pipeline()
		for range pipelineSets {
			n, value := rand.Uint64(), make([]byte, 100)
			workload.Filler(value, n)
			pipe.Set(ctx, fmt.Sprintf("%016x", n), value, ttl)
		}
		_, err := pipe.Exec(ctx)
		return err
	}}
	if _, err := l.Run(ctx, expiryWarmup); err != nil {
		return 0, err
	}
	if err := l.Record(func() (runner.Sample, error) { return l.Run(ctx, r.Window) }); err != nil {
		return 0, err
	}
	return l.Samples[0].CPUMicros() / pipelineSets, nil
}
