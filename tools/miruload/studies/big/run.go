package big

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/load"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// Study declares the command `miruload big`.
func Study(base *runner.Runner) runner.Study {
	r := &run{Runner: base}
	return runner.Study{
		Name:  "big",
		Short: "Measure a store with more keys than its caches hold",
		Long: `Starts a cluster of three stores below the directory for temporary files (TMPDIR;
10,000,000 keys take about 6 GB there), loads keys, kills and restarts all
stores, reads at random and scans. The report shows memory and disk over time.`,
		Flags: func(f *runner.Flags) {
			runner.Number(f, &r.Keys, "keys", 10_000_000, "keys to load")
			runner.Number(f, &r.KeyBytes, "key-size", defaultKeyBytes, "`bytes` of a key")
			runner.Number(f, &r.ValueBytes, "value-size", defaultValueBytes, "`bytes` of a value")
			runner.Number(f, &r.Callers, "callers", defaultCallers, "callers that load and read")
			runner.Number(f, &r.Window, "window", 30*time.Second, "how long reads and scans are measured").AtLeast(100 * time.Millisecond)
		},
		Run: r.measure,
	}
}

const (
	defaultKeyBytes   = 16
	defaultValueBytes = 100
	defaultCallers    = 256
)

// measure starts a cluster of three stores. It then measures loading the keys, a restart, random reads and a scan.
func (r *run) measure(ctx context.Context) (_ *result.Study, err error) {
	if r.cluster, err = r.StartMiruvor(ctx); err != nil {
		return nil, err
	}
	r.watcher = &watcher{cluster: r.cluster, began: time.Now()}
	watched, stop := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() { r.watcher.run(watched) })
	defer watching.Wait()
	defer stop()
	for _, phase := range []struct {
		name string
		do   func(context.Context) error
	}{
		{"load", r.load}, {"restart", r.restart}, {"read", r.read}, {"scan", r.scan},
	} {
		begin := r.since()
		if err := phase.do(ctx); err != nil {
			return nil, fmt.Errorf("%s: %w", phase.name, err)
		}
		r.phases = append(r.phases, span{phase.name, begin, r.since()})
	}
	return r.report(), nil
}

type run struct {
	*runner.Runner
	Keys                          uint64
	KeyBytes, ValueBytes, Callers int

	cluster *cluster.Cluster
	watcher *watcher
	phases  []span
	seed    uint64 // changes for each measurement of reads, so that different keys are read

	loading  time.Duration
	loadCost float64       // the servers' CPU time for loading one key, in microseconds
	serving  time.Duration // the time from the restart of all stores until all shards answer reads
	reads    *result.Run
	scanned  uint64
	scanning time.Duration
}

// A span holds the start time and the end time of one benchmark phase, such as "load" or "restart".
type span struct {
	name       string
	begin, end time.Duration
}

func (r *run) since() time.Duration { return time.Since(r.watcher.began) }

// open connects a new client. Each step of the benchmark uses its own client, because the previous step's client may
// still be held up by calls to a killed store.
func (r *run) open(ctx context.Context) (target.KV, error) {
	return target.Open(ctx, "miruvor", target.Options{Endpoints: r.cluster.Endpoints("miruvor"), Callers: r.Callers})
}

// config returns the load's configuration for one phase of the study.
func (r *run) config(kv target.KV, ready cluster.Ready) load.Config {
	return load.Config{
		Target: "miruvor", Connections: []target.KV{kv}, Servers: ready.Processes(),
		Mix: "get", Keys: r.Keys, KeyBytes: r.KeyBytes, ValueBytes: r.ValueBytes, Callers: r.Callers,
		Warmup: -1, Duration: r.Window, Seed: r.seed,
		Filled: func(n int) { r.watcher.loaded.Add(uint64(n)) },
	}
}

// The method "with" connects to the cluster, and calls the callback with a load generator for that connection. It
// closes the connection when the callback returns.
func (r *run) with(ctx context.Context, do func(*load.Load, cluster.Ready) error) error {
	ready, err := r.cluster.Ready()
	if err != nil {
		return err
	}
	kv, err := r.open(ctx)
	if err != nil {
		return err
	}
	defer kv.Close()
	l, err := load.New(r.config(kv, ready))
	if err != nil {
		return err
	}
	return do(l, ready)
}

func (r *run) load(ctx context.Context) error {
	return r.loadBy(ctx, func(ctx context.Context, l *load.Load) error { return l.Fill(ctx) })
}

func (r *run) loadBy(ctx context.Context, fill func(context.Context, *load.Load) error) error {
	return r.with(ctx, func(l *load.Load, ready cluster.Ready) error {
		begin := time.Now()
		cost, err := runner.Charge(ready.Processes(), func() error { return fill(ctx, l) })
		if err != nil {
			return err
		}
		r.loading, r.loadCost = time.Since(begin), float64(cost.CPU.Microseconds())/float64(r.Keys)
		r.Say("loaded %s keys in %v: %s per second, %s us of server CPU each", report.Count(float64(r.Keys)),
			r.loading.Round(time.Second), report.Count(float64(r.Keys)/r.loading.Seconds()), report.Figure(r.loadCost))
		return nil
	})
}

// restart kills all stores right after the keys were loaded, and starts the stores again. The stores must then replay
// all writes that were not flushed.
func (r *run) restart(ctx context.Context) error {
	ready, err := r.cluster.Ready()
	if err != nil {
		return err
	}
	for _, s := range ready.Stores {
		if err := r.cluster.Kill(ctx, s.ID); err != nil {
			return err
		}
		if err := dropPageCache(s.DataDir); err != nil {
			return err
		}
	}
	begin := time.Now()
	var starting sync.WaitGroup
	errs := make([]error, len(ready.Stores))
	for i, s := range ready.Stores {
		starting.Go(func() { errs[i] = r.cluster.Restart(ctx, s.ID) })
	}
	err = r.answered(ctx)
	r.serving = time.Since(begin)
	starting.Wait()
	r.Say("all stores killed: they serve again after %v", r.serving.Round(time.Millisecond))
	return errors.Join(err, errors.Join(errs...))
}

// everyShard is how many different keys to read so that, almost certainly, every shard gets a read.
const everyShard = 512

// answered waits until all shards answer reads. It reads enough keys to cover every shard, and repeats each read
// until it succeeds.
func (r *run) answered(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	kv, err := r.open(ctx)
	if err != nil {
		return err
	}
	defer kv.Close()
	errs := make([]error, everyShard)
	var asking sync.WaitGroup
	for i := range errs {
		asking.Go(func() {
			for {
				_, _, err := kv.Get(ctx, fmt.Appendf(nil, "anybody-%d", i))
				if err == nil || ctx.Err() != nil {
					errs[i] = err
					return
				}
			}
		})
	}
	asking.Wait()
	return errors.Join(errs...)
}

// read measures reads of random keys. Each call uses a new seed, because repeating the previous call's keys would
// measure only cache hits.
func (r *run) read(ctx context.Context) error {
	r.seed++
	return r.with(ctx, func(l *load.Load, _ cluster.Ready) (err error) {
		if r.reads, err = l.Run(ctx); err != nil {
			return err
		}
		r.Say("read %s keys per second, p99 %s, %s us of server CPU each", report.Count(r.reads.OpsPerSecond),
			report.Micros(r.reads.Latency[result.All].P99), report.Figure(r.reads.CPUPerOp[result.Total]))
		if r.reads.Missing > 0 {
			return fmt.Errorf("%d of the keys that were loaded are not there", r.reads.Missing)
		}
		return nil
	})
}

// scan reads all keys in key order, but stops once r.Window has passed.
func (r *run) scan(ctx context.Context) error {
	c, err := client.Open(ctx, r.cluster.Endpoints("miruvor")[0], client.Options{})
	if err != nil {
		return err
	}
	defer c.Close()
	begin := time.Now()
	for _, err := range c.Scan(ctx, client.Range{Loose: true}) {
		if err != nil {
			return err
		}
		r.scanned++
		if r.scanned%4096 == 0 && time.Since(begin) > r.Window {
			break
		}
	}
	r.scanning = time.Since(begin)
	r.Say("scanned %s records: %s per second", report.Count(float64(r.scanned)), report.Count(r.scanRate()))
	if r.scanning < r.Window && r.scanned < r.Keys {
		return fmt.Errorf("a scan of everything found %d of %s", r.scanned, plural.Of(r.Keys, "key"))
	}
	return nil
}

func (r *run) scanRate() float64 { return float64(r.scanned) / r.scanning.Seconds() }
