package big

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// FullConfig describes the stores that RunFull measures, one after another.
type FullConfig struct {
	*runner.Runner
	Keys, ValueBytes int
	Shards           []int  // one store for each
	MemoryBytes      int64  // of a store
	Kvrocks          string // its program
}

// Validate checks what the playground does not.
func (c FullConfig) Validate() error {
	if c.Keys < keysPerColdGet || c.ValueBytes < 1 {
		return fmt.Errorf("--keys is %d and --value-size %d: give at least %d and 1", c.Keys, c.ValueBytes, keysPerColdGet)
	}
	return nil
}

// RunFull measures overwrites, gets from disk and restarts of a single store, beside Kvrocks.
// After an error it returns the rows that were complete.
func RunFull(ctx context.Context, c FullConfig) (*result.Study, error) {
	s := &result.Study{
		Title: "A full store",
		Intro: []string{
			fmt.Sprintf("One store with --memory=%dMiB gets %s keys in key order, with %d random bytes each, then as many overwrites of random keys. "+
				"Their cost includes the compactions that they cause. Gets and starts follow, each with the page cache dropped.",
				c.MemoryBytes>>20, report.Count(float64(c.Keys)), c.ValueBytes),
			"CPU is that of the store without the router. Both have their default settings and no replica, so only Miruvor syncs each write.",
		},
		Tables: []result.Table{{Title: "Overwrites, gets and restarts", Numbers: 1, Header: []string{
			"store", "bytes written per byte put", "us per put", "us per get", "read per get", "disk", "peak memory", "start after a kill", "after a stop",
		}}},
	}
	table := &s.Tables[0]
	if _, err := exec.LookPath(c.Kvrocks); err != nil {
		table.Intro = fmt.Sprintf("Kvrocks is skipped, because %q was not found: install it from conda-forge, or give --kvrocks.", c.Kvrocks)
	} else {
		row, err := c.kvrocksRow(ctx)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", c.Kvrocks, err)
		}
		table.Rows = append(table.Rows, row)
	}
	for _, shards := range c.Shards {
		row, err := c.miruvorRow(ctx, shards)
		if err != nil {
			return s, fmt.Errorf("%s: %w", plural.Of(shards, "shard"), err)
		}
		table.Rows = append(table.Rows, row)
	}
	return s, nil
}

func (c FullConfig) miruvorRow(ctx context.Context, shards int) ([]string, error) {
	running, err := c.StartMiruvor(ctx, "--stores=1", fmt.Sprint("--shards=", shards), fmt.Sprint("--store-flag=--memory=", c.MemoryBytes))
	if err != nil {
		return nil, err
	}
	defer running.Stop()
	ready, err := running.Ready()
	if err != nil {
		return nil, err
	}
	store := ready.Stores[0]
	f := c.connect(running, store.PID, store.DataDir)
	defer f.client.Close()
	row, err := f.measure(ctx, plural.Of(shards, "shard"))
	if err != nil {
		return nil, err
	}
	c.Say("%s; restarting", strings.Join(row, ", "))
	for _, end := range []func(context.Context, uint64) error{running.Kill, running.Terminate} {
		if err := errors.Join(end(ctx, store.ID), dropPageCache(store.DataDir)); err != nil {
			return nil, err
		}
		began := time.Now()
		if err := running.Restart(ctx, store.ID); err != nil {
			return nil, err
		}
		// With 16 keys for each shard, hardly any shard is missed.
		if err := running.Await(ctx, fullTimeout, func(ctx context.Context) error { return f.get(ctx, 16*shards) }); err != nil {
			return nil, err
		}
		row = append(row, report.Micros(time.Since(began).Microseconds()))
	}
	return row, nil
}

func (c FullConfig) kvrocksRow(ctx context.Context) ([]string, error) {
	running, err := c.Own(cluster.SingleKvrocks(ctx, c.Kvrocks))
	if err != nil {
		return nil, err
	}
	defer running.Stop()
	f := c.connect(running, running.Processes[0].PID, running.Dir())
	defer f.client.Close()
	row, err := f.measure(ctx, "Kvrocks")
	return append(row, "", ""), err
}
