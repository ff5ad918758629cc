package scorecard

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

const (
	queuePrefix = "queue/"
	// The benchmark writes a range of keys, and then deletes keys from the start of the range. liveKeys is how many
	// keys remain.
	liveKeys    = 10_000
	batchWrites = 1024
	// These constants are the numbers of scans per measurement. fewScans applies right after a mass deletion, because
	// the measurement must end before compactions remove the tombstones. All other measurements use manyScans.
	fewScans, manyScans = 5, 201
)

// The method "deletions" measures how much tombstones slow a scan. It deletes most keys from the start of a range, as
// a queue would. The scan looks for the first remaining key, and is measured at three times:
//   - before the deletions
//   - right after them
//   - after the stores have had time to compact
func (r *run) deletions(ctx context.Context) error {
	var before, atOnce, later result.Cell
	pause := 2 * r.Window
	for range r.Rounds {
		if err := r.deletionRound(ctx, pause, &before, &atOnce, &later); err != nil {
			return err
		}
	}
	at := func(when string) row {
		work := fmt.Sprintf("first key %s after %s deletions", when, report.Count(float64(r.Deletions)))
		return row{name: "deletions", work: work, against: "before them", target: 2}
	}
	r.rows = append(r.rows, at("right").compare(latency, &atOnce, &before), at(pause.String()).compare(latency, &later, &before))
	return nil
}

func (r *run) deletionRound(ctx context.Context, pause time.Duration, before, atOnce, later *result.Cell) error {
	running, err := r.StartMiruvor(ctx)
	if err != nil {
		return err
	}
	defer running.Stop()
	kv, err := client.Open(ctx, running.Endpoints("miruvor")[0], client.Options{})
	if err != nil {
		return err
	}
	defer kv.Close()
	value := make([]byte, 100)
	if err := writeAll(ctx, kv, r.Deletions+liveKeys, func(n int) client.Op {
		workload.Filler(value, uint64(n))
		return client.PutOp(queueKey(n), value)
	}); err != nil {
		return err
	}
	// Time the scan before any deletions, as a baseline. Pause first, so that memtable flushes can finish. A flush
	// would slow the baseline, and make the later scans look too good in comparison.
	if err := timeFirstKey(ctx, kv, pause/4, manyScans, queueKey(0), before); err != nil {
		return err
	}
	if err := writeAll(ctx, kv, r.Deletions, func(n int) client.Op { return client.DeleteOp(queueKey(n)) }); err != nil {
		return err
	}
	if err := timeFirstKey(ctx, kv, 0, fewScans, queueKey(r.Deletions), atOnce); err != nil {
		return err
	}
	return timeFirstKey(ctx, kv, pause, manyScans, queueKey(r.Deletions), later)
}

func queueKey(n int) []byte { return fmt.Appendf(nil, "%s%010d", queuePrefix, n) }

func writeAll(ctx context.Context, kv *client.Client, count int, op func(n int) client.Op) error {
	for first := 0; first < count; first += batchWrites {
		var ops []client.Op
		for n := first; n < min(first+batchWrites, count); n++ {
			ops = append(ops, op(n))
		}
		if err := runner.WriteBatch(ctx, kv, ops); err != nil {
			return err
		}
	}
	return nil
}

// timeFirstKey pauses, and then repeatedly scans for the first key under queuePrefix. It fails if a scan does not
// return the expected key. It adds the scans' median latency to the given results.
func timeFirstKey(ctx context.Context, kv *client.Client, pause time.Duration, scans int, want []byte, into *result.Cell) error {
	if err := runner.Sleep(ctx, pause); err != nil {
		return err
	}
	var micros []int64
	for range scans {
		var got []byte
		begin := time.Now()
		for record, err := range kv.Scan(ctx, client.Range{Prefix: []byte(queuePrefix), Limit: 1}) {
			if err != nil {
				return err
			}
			got = record.Key
		}
		micros = append(micros, time.Since(begin).Microseconds())
		if !bytes.Equal(got, want) {
			return fmt.Errorf("safety violation: the first key is %q, want %q", got, want)
		}
	}
	slices.Sort(micros)
	into.Rounds = append(into.Rounds, &result.Run{Latency: map[string]result.Latency{result.All: {P50: micros[scans/2]}}})
	return nil
}
