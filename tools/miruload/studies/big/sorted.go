package big

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/load"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

const (
	sortedBatch     = 1024 // the largest number of writes that a batch may hold
	batchesInFlight = 4
	// batchTimeout bounds the writing of one batch, including retries. It is long enough to outlast a write stall in
	// RocksDB.
	batchTimeout = 2 * time.Minute
	sayEvery     = 2_000_000 // the number of keys between two progress messages
)

// loadSorted writes the same keys as run.load, but in batches, one shard at a time and in key order. That is faster
// in RocksDB for three reasons:
//   - Only one shard's memtable grows, so it gets all the memory for memtables.
//   - Each key goes to the end of that memtable.
//   - Compactions have little to merge.
func (r *run) loadSorted(ctx context.Context, l *load.Load) error {
	keys, err := workload.NewKeys(r.KeyBytes, r.Keys)
	if err != nil {
		return err
	}
	kv, err := client.Open(ctx, r.cluster.Endpoints("miruvor")[0], client.Options{NoSession: true})
	if err != nil {
		return err
	}
	defer kv.Close()
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(batchesInFlight)
	var batch []client.Op
	begin, count := time.Now(), uint64(0)
	for key := range keys.Sorted(r.Keys, runner.Shards, shardOf) {
		// Generate each value from a random number, not from a counter. A value contains its number, so with a
		// counter, neighbouring values on disk would be similar and compress unusually well. The results would then
		// not be comparable with those of an unsorted load.
		batch = append(batch, client.PutOp(key, l.FirstValue(rand.Uint64N(r.Keys))))
		if count++; count%sayEvery == 0 {
			r.Say("  %s keys after %v", report.Count(float64(count)), time.Since(begin).Round(time.Second))
		}
		if len(batch) < sortedBatch && count < r.Keys {
			continue
		}
		if err := ctx.Err(); err != nil {
			return cmp.Or(group.Wait(), err)
		}
		full := batch
		group.Go(func() error { return writeBatch(ctx, kv, full) })
		batch = make([]client.Op, 0, sortedBatch)
	}
	return group.Wait()
}

// shardOf returns the index of a key's shard. It assumes that all shards cover equal ranges of hashes, as they do in
// a new `miructl playground`.
func shardOf(key []byte) int { return int(uint64(partition.Of(key)) * runner.Shards >> 32) }

// writeBatch writes a batch, and sends it again if the outcome is unknown. A refused batch needs no handling here,
// because the client library retries it.
func writeBatch(ctx context.Context, kv *client.Client, batch []client.Op) error {
	ctx, cancel := context.WithTimeout(ctx, batchTimeout)
	defer cancel()
	for {
		err := runner.WriteBatch(ctx, kv, batch)
		if err == nil {
			return nil
		}
		if !errors.Is(err, client.ErrUnknown) || ctx.Err() != nil {
			return fmt.Errorf("write a batch: %w", err)
		}
	}
}
