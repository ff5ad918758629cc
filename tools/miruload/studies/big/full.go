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

// FullStudy declares the command `miruload full`.
func FullStudy(r *runner.Runner) runner.Study {
	s := &fullStudy{Runner: r}
	return runner.Study{
		Name:  "full",
		Short: "Measure overwrites, gets from disk and restarts of a full store beside Kvrocks",
		Long: `Fills one store below the directory for temporary files (TMPDIR, which needs room
for twice the data), overwrites as many random keys as it holds, reads from disk,
and restarts it. Kvrocks gets the same puts and gets if it is installed.`,
		Flags: func(f *runner.Flags) {
			runner.Number(f, &s.Keys, "keys", 3_000_000, "keys to load").AtLeast(keysPerColdGet)
			runner.Number(f, &s.ValueBytes, "value-size", 1024, "`bytes` of a value")
			f.IntSliceVar(&s.Shards, "shards", []int{16, 64, 256}, "measure a store with each of these `numbers` of shards")
			f.Int64Var(&s.MemoryBytes, "memory", 4<<30, "`bytes` of the store's memory")
			f.StringVar(&s.Kvrocks, "kvrocks", "kvrocks", "`program` of Kvrocks")
		},
		Run: s.run,
	}
}

type fullStudy struct {
	*runner.Runner
	Keys, ValueBytes int
	Shards           []int
	MemoryBytes      int64
	Kvrocks          string
}

// run measures Kvrocks, and then a Miruvor store for each number of shards. After an error it returns the table rows
// that were complete.
func (s *fullStudy) run(ctx context.Context) (*result.Study, error) {
	all := &result.Study{
		Title: "A full store",
		Intro: []string{
			fmt.Sprintf("One store with --memory=%dMiB gets %s keys in key order, with %d random bytes each, then as many overwrites of random keys. "+
				"Their cost includes the compactions that they cause. Gets and starts follow, each with the page cache dropped.",
				s.MemoryBytes>>20, report.Count(float64(s.Keys)), s.ValueBytes),
			"CPU is that of the store without the router. Both have their default settings and no replica, so only Miruvor syncs each write.",
		},
		Tables: []result.Table{{Title: "Overwrites, gets and restarts", Numbers: 1, Header: []string{
			"store", "bytes written per byte put", "us per put", "us per get", "read per get", "disk", "peak memory", "start after a kill", "after a stop",
		}}},
	}
	table := &all.Tables[0]
	if _, err := exec.LookPath(s.Kvrocks); err != nil {
		table.Intro = fmt.Sprintf("Kvrocks is skipped, because %q was not found: install it from conda-forge, or give --kvrocks.", s.Kvrocks)
	} else {
		row, err := s.kvrocksRow(ctx)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s.Kvrocks, err)
		}
		table.Rows = append(table.Rows, row)
	}
	for _, shards := range s.Shards {
		row, err := s.miruvorRow(ctx, shards)
		if err != nil {
			return all, fmt.Errorf("%s: %w", plural.Of(shards, "shard"), err)
		}
		table.Rows = append(table.Rows, row)
	}
	return all, nil
}

func (s *fullStudy) miruvorRow(ctx context.Context, shards int) ([]string, error) {
	running, err := s.StartMiruvor(ctx, "--stores=1", fmt.Sprint("--shards=", shards), fmt.Sprint("--store-flag=--memory=", s.MemoryBytes))
	if err != nil {
		return nil, err
	}
	defer running.Stop()
	ready, err := running.Ready()
	if err != nil {
		return nil, err
	}
	store := ready.Stores[0]
	f := s.connect(running, store.PID, store.DataDir)
	defer f.client.Close()
	row, err := f.measure(ctx, plural.Of(shards, "shard"))
	if err != nil {
		return nil, err
	}
	s.Say("%s; restarting", strings.Join(row, ", "))
	for _, end := range []func(context.Context, uint64) error{running.Kill, running.Terminate} {
		if err := errors.Join(end(ctx, store.ID), dropPageCache(store.DataDir)); err != nil {
			return nil, err
		}
		began := time.Now()
		if err := running.Restart(ctx, store.ID); err != nil {
			return nil, err
		}
		// Wait until all shards serve reads again after the restart. Reading 16 random keys per shard almost
		// certainly reaches every shard.
		if err := running.Await(ctx, fullTimeout, func(ctx context.Context) error { return f.get(ctx, 16*shards) }); err != nil {
			return nil, err
		}
		row = append(row, report.Micros(time.Since(began).Microseconds()))
	}
	return row, nil
}

func (s *fullStudy) kvrocksRow(ctx context.Context) ([]string, error) {
	running, err := s.Own(cluster.SingleKvrocks(ctx, s.Kvrocks))
	if err != nil {
		return nil, err
	}
	defer running.Stop()
	f := s.connect(running, running.Processes[0].PID, running.Dir())
	defer f.client.Close()
	row, err := f.measure(ctx, "Kvrocks")
	return append(row, "", ""), err
}
