package scan

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// Report is the result of Run.
type Report struct {
	Study *result.Study
	// Grown says which scans took more memory than they may, nil if none did.
	Grown error
}

// Run loads a cluster of three stores, scans it by each protocol, and stops it.
func Run(ctx context.Context, c Config) (*Report, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	running, err := cluster.Miruvor(ctx, c.BinDir)
	if err != nil {
		return nil, err
	}
	defer running.Stop()
	r := &run{Config: c, cluster: running, began: time.Now()}
	if err := r.load(ctx); err != nil {
		return nil, fmt.Errorf("load: %w", err)
	}
	var grown []error
	for _, w := range walks {
		p, err := r.scan(ctx, w)
		if err != nil {
			return nil, fmt.Errorf("scan by %s: %w", w.name, err)
		}
		if p.growth() > c.MostGrowth {
			grown = append(grown, fmt.Errorf("the router grew by %s during the scan by %s, more than %s",
				report.Bytes(p.growth()), w.name, report.Bytes(c.MostGrowth)))
		}
		r.passes = append(r.passes, p)
	}
	return &Report{r.study(), errors.Join(grown...)}, nil
}

// run holds the state and results of Run.
type run struct {
	Config
	cluster *cluster.Cluster
	began   time.Time
	there   uint64 // keys that every scan must find
	loading time.Duration
	passes  []*pass
}

const (
	loadBatch   = 512
	loadCallers = 8
)

// load writes the keys in batches, in scattered order.
func (r *run) load(ctx context.Context) error {
	keys, err := workload.NewKeys(r.KeyBytes, r.Keys)
	if err != nil {
		return err
	}
	kv, err := client.Open(ctx, r.cluster.Endpoints("miruvor")[0], client.Options{Timeout: time.Minute})
	if err != nil {
		return err
	}
	defer kv.Close()
	for _, err := range kv.Scan(ctx, client.Range{KeysOnly: true}) {
		if err != nil {
			return err
		}
		r.there++ // what a playground has from the beginning
	}
	begin := time.Now()
	var next atomic.Uint64
	group, ctx := errgroup.WithContext(ctx)
	for range loadCallers {
		group.Go(func() error {
			for {
				first := next.Add(loadBatch) - loadBatch
				if first >= r.Keys {
					return nil
				}
				if err := r.write(ctx, kv, keys, first, min(first+loadBatch, r.Keys)); err != nil {
					return err
				}
			}
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	r.loading, r.there = time.Since(begin), r.there+r.Keys
	r.say("loaded %s keys in %v: %s per second", report.Count(float64(r.Keys)), r.loading.Round(time.Second), report.Count(float64(r.Keys)/r.loading.Seconds()))
	return nil
}

func (r *run) write(ctx context.Context, kv *client.Client, keys workload.Keys, first, end uint64) error {
	var puts []client.Op
	for index := first; index < end; index++ {
		value := make([]byte, r.ValueBytes)
		workload.Filler(value, index)
		puts = append(puts, client.PutOp(keys.Key(index), value))
	}
	for attempt := 0; ; attempt++ {
		err := all(kv.BatchWrite(ctx, puts...))
		if err == nil || ctx.Err() != nil || attempt == loadAttempts {
			return err
		}
		select {
		case <-time.After(time.Duration(attempt+1) * loadPause):
		case <-ctx.Done():
		}
	}
}

// Batches are idempotent, and are retried with backoff if the stores are overloaded.
const (
	loadAttempts = 20
	loadPause    = 50 * time.Millisecond
)

// all is nil if every write of a batch was done.
func all(outcomes []client.Outcome, err error) error {
	for _, o := range outcomes {
		err = errors.Join(err, o.Err)
		if err != nil {
			return err
		}
	}
	return err
}

func (r *run) say(format string, args ...any) { fmt.Fprintf(r.Out, format+"\n", args...) }
