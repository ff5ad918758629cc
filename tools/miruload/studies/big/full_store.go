package big

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

const (
	fullConnections, fullPipeline = 8, 128
	// keysPerColdGet sets the number of gets for measuring uncached reads: one get for every 100 stored keys. With so
	// few gets, most of them read a block that is not cached yet.
	keysPerColdGet = 100
	// If a store writes less than quietBytes within quietTime, its compactions count as finished.
	quietBytes, quietTime = 1 << 20, 2 * time.Second
	fullTimeout           = 10 * time.Minute
)

// fullStore is the store process that `miruload full` measures, together with a Redis client for its keys.
type fullStore struct {
	*fullStudy
	cluster *cluster.Cluster
	client  *redis.Client
	process usage.Process
	dir     string
}

func (s *fullStudy) connect(to *cluster.Cluster, pid int, dir string) *fullStore {
	client := redis.NewClient(runner.RedisOptions(to.Endpoints("miruvor-redis")[0], fullConnections))
	return &fullStore{fullStudy: s, cluster: to, client: client, process: usage.Process{Kind: "store", PID: pid}, dir: dir}
}

// measure fills the store, and measures overwrites and gets. It returns the store's row of the report, without the
// last two columns, which hold the restart times.
func (f *fullStore) measure(ctx context.Context, name string) ([]string, error) {
	f.Say("%s: filling", name)
	if err := f.put(ctx, func(i int) int { return i }); err != nil {
		return nil, fmt.Errorf("fill: %w", err)
	}
	f.Say("%s: overwriting", name)
	putMicros, written, err := f.costPerOp(f.Keys, "write_bytes", func() error {
		return f.put(ctx, func(int) int { return rand.N(f.Keys) })
	})
	if err != nil {
		return nil, fmt.Errorf("overwrite: %w", err)
	}
	if err := dropPageCache(f.dir); err != nil {
		return nil, err
	}
	gets := f.Keys / keysPerColdGet
	getMicros, read, err := f.costPerOp(gets, "read_bytes", func() error { return f.get(ctx, gets) })
	if err != nil {
		return nil, fmt.Errorf("get: %w", err)
	}
	peak, err := usage.PeakRSSBytes(f.process)
	return []string{
		name, report.Figure(written / float64(len(fullKey(0))+f.ValueBytes)), report.Figure(putMicros),
		report.Figure(getMicros), report.Bytes(int64(read)), report.Bytes(usage.BytesBelow(f.dir)), report.Bytes(peak),
	}, err
}

func (f *fullStore) costPerOp(ops int, counter string, work func() error) (cpuMicros, bytes float64, _ error) {
	before := ioCounter(f.process.PID, counter)
	cost, err := runner.Charge([]usage.Process{f.process}, work)
	return float64(cost.CPU.Microseconds()) / float64(ops), float64(ioCounter(f.process.PID, counter)-before) / float64(ops), err
}

// put sends as many SET commands as there are keys, and waits for the compactions to finish. Command i writes the key
// with the number choose(i).
func (f *fullStore) put(ctx context.Context, choose func(i int) int) error {
	if err := f.pipelined(ctx, f.Keys, func(p redis.Pipeliner, i int) {
		value := make([]byte, f.ValueBytes)
		workload.Filler(value, rand.Uint64())
		p.Set(ctx, fullKey(choose(i)), value, 0)
	}); err != nil {
		return err
	}
	return f.cluster.Await(ctx, fullTimeout, func(ctx context.Context) error {
		before := ioCounter(f.process.PID, "write_bytes")
		err := runner.Sleep(ctx, quietTime)
		if ioCounter(f.process.PID, "write_bytes")-before >= quietBytes {
			return errors.New("the store still compacts")
		}
		return err
	})
}

// get reads random keys, and fails if one is missing.
func (f *fullStore) get(ctx context.Context, count int) error {
	return f.pipelined(ctx, count, func(p redis.Pipeliner, _ int) { p.Get(ctx, fullKey(rand.N(f.Keys))) })
}

func (f *fullStore) pipelined(ctx context.Context, count int, add func(p redis.Pipeliner, i int)) error {
	var taken atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	for range fullConnections {
		group.Go(func() error {
			for {
				first := int(taken.Add(fullPipeline)) - fullPipeline
				if first >= count {
					return nil
				}
				p := f.client.Pipeline()
				for i := first; i < min(first+fullPipeline, count); i++ {
					add(p, i)
				}
				if _, err := p.Exec(ctx); err != nil {
					return err
				}
			}
		})
	}
	return group.Wait()
}

func fullKey(n int) string { return fmt.Sprintf("key:%012d", n) }
