package scorecard

import (
	"context"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/studies/sweep"
)

// fewShards and manyShards are the numbers of shards in the two clusters whose costs are compared. Each cluster has
// three stores, so every store has a replica of every shard.
const fewShards, manyShards = 16, 256

// shards compares the cost of operations in a cluster of 256 shards with their cost in a cluster of 16 shards.
func (r *run) shards(ctx context.Context) error {
	cells, err := sweep.Measure(ctx, sweep.Config{
		Runner: r.Runner, Points: []int{fewShards, manyShards}, Mixes: []string{"put", "ycsb-e"}, Callers: 48,
	}, "shards")
	if err != nil {
		return err
	}
	compare := func(work, mix string, target float64) row {
		one := row{name: "shards", work: work + ", 256 shards, 48 callers", against: "16 shards", target: target}
		return one.compare(cpu, cells[sweep.At{Mix: mix, Point: manyShards}], cells[sweep.At{Mix: mix, Point: fewShards}])
	}
	r.rows = append(r.rows, compare("put", "put", 1.5), compare("short scan (ycsb-e)", "ycsb-e", 3))
	return nil
}

// addedReplicas is the difference in replicas per store between two clusters. The benchmark compares their startup
// costs to find the cost of creating a replica.
//
// A store creates its replicas' RocksDB column families 64 at a time. With this value, the larger cluster needs
// exactly one more batch.
const addedReplicas = 64

var startSizes = []int{fewShards, fewShards + addedReplicas, manyShards - addedReplicas, manyShards}

// create measures the cost of creating a replica. It starts new clusters with different numbers of shards, and
// subtracts one start-up cost from another. The subtraction removes the fixed cost of starting a cluster, which would
// otherwise dominate.
func (r *run) create(ctx context.Context) error {
	starts := map[int]*result.Cell{}
	for _, shards := range startSizes {
		starts[shards] = &result.Cell{}
	}
	for round := range r.Rounds {
		r.Say("round %d of %d: first starts with %v shards", round+1, r.Rounds, startSizes)
		for _, shards := range startSizes {
			start, err := r.firstStart(ctx, shards)
			if err != nil {
				return err
			}
			starts[shards].Rounds = append(starts[shards].Rounds, start)
		}
	}
	whole := row{name: "create", work: "first start, 256 shards", against: "16 shards"}
	r.rows = append(r.rows, creationRow(starts), whole.compare(duration, starts[manyShards], starts[fewShards]))
	return nil
}

// firstStart starts a new cluster. It returns the time until the cluster was ready for requests, and the CPU time
// that the start took per store.
func (r *run) firstStart(ctx context.Context, shards int) (*result.Run, error) {
	began := time.Now()
	running, err := r.StartMiruvor(ctx, fmt.Sprintf("--shards=%d", shards))
	if err != nil {
		return nil, err
	}
	defer running.Stop()
	took := time.Since(began)
	// The cluster is ready once each shard has two replicas. Allow half a second for creating the third replicas, so
	// that the measured CPU time includes that work.
	if err := runner.Sleep(ctx, 500*time.Millisecond); err != nil {
		return nil, err
	}
	samples, err := usage.Take(running.Processes)
	if err != nil {
		return nil, err
	}
	var micros, stores float64
	for _, s := range samples {
		if s.Kind == "kvnode" {
			micros += float64(s.CPU.Microseconds())
			stores++
		}
	}
	return &result.Run{Seconds: took.Seconds(), CPUPerOp: map[string]float64{result.Total: micros / stores}}, nil
}

func creationRow(starts map[int]*result.Cell) row {
	after := func(shards int) *result.Cell {
		c := &result.Cell{}
		for round, less := range starts[shards].Rounds {
			more := starts[shards+addedReplicas].Rounds[round]
			c.AddCost((result.CPUPerOp(more) - result.CPUPerOp(less)) / addedReplicas)
		}
		return c
	}
	one := row{name: "create", work: "create replicas 193 to 256 of a store", against: "replicas 17 to 80", target: 1.2}
	return one.compare(perReplica, after(manyShards-addedReplicas), after(fewShards))
}
