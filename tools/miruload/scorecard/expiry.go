package scorecard

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/turns"
)

const (
	expiryTTL = 2 * time.Second
	// expiryWarmup outlasts the TTL, so that keys expire throughout the window.
	expiryWarmup = expiryTTL + time.Second

	pipelines, pipelineSets = 16, 32
)

// expiry gives each load a new cluster, so that none pays for the removals of another.
func (r *run) expiry(ctx context.Context) error {
	cells := map[time.Duration]*result.Cell{0: {}, expiryTTL: {}}
	for round := range r.Rounds {
		fmt.Fprintf(r.Out, "round %d of %d: SET without and with a TTL\n", round+1, r.Rounds)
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

// costOfSet writes only new keys: a key that is overwritten in time would never expire.
func (r *run) costOfSet(ctx context.Context, ttl time.Duration) (micros float64, _ error) {
	running, err := cluster.Miruvor(ctx, r.BinDir)
	if err != nil {
		return 0, err
	}
	defer running.Stop()
	client := redis.NewClient(&redis.Options{
		Addr: running.Endpoints("miruvor-redis")[0], PoolSize: pipelines, MaxRetries: -1, ReadTimeout: time.Minute, DisableIdentity: true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
	defer client.Close()
	l := turns.Load{Cluster: running, Callers: pipelines, Call: func(ctx context.Context, _ int) error {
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
	if err := l.Record(func() (turns.Turn, error) { return l.Run(ctx, r.Window) }); err != nil {
		return 0, err
	}
	return l.Turns[0].CPUMicros() / pipelineSets, nil
}
