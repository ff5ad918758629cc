// Package runner runs the benchmarks in miruload/studies, which are called studies. A study declares its flags and
// the tables of its report (study.go, flags.go). The runner starts and stops the study's clusters and clients. It
// measures the workloads in turn, several times each (load.go), and turns the results into medians and ratios
// (columns.go).
//
// One goroutine owns a Runner. The package must not import a study.
package runner

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"runtime"
	"slices"
	"time"

	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// Runner holds the state of a running study. It owns the study's clusters and clients, and stops them in the reverse
// order of their start. Anything that was started for one table of the report is stopped once that table has been
// measured. The rest is stopped when the study ends.
type Runner struct {
	// BinDir is the directory with the binaries of miructl and the daemons.
	BinDir string
	// Out receives progress messages.
	Out io.Writer
	// Save writes the report files. A long study calls it to keep its results so far.
	Save func(*result.Study) error
	// Began is when the study started.
	Began time.Time

	// Rounds is how many times each measurement is repeated, and Window is how long one measurement lasts. Both come
	// from command-line flags.
	Rounds int
	Window time.Duration
	// Only is the value of the flag --only. It names the parts of the benchmark to run; an empty list means all
	// parts.
	Only Only

	cleanups []func()
}

// Defer registers a cleanup function, which normally runs when the benchmark ends. If Defer is called from within
// Table.Measure, the cleanup runs as soon as that Measure returns.
func (r *Runner) Defer(cleanup func()) { r.cleanups = append(r.cleanups, cleanup) }

// cleanUp runs and removes the registered cleanup functions, newest first, until only "keep" of them are left.
func (r *Runner) cleanUp(keep int) {
	for _, cleanup := range slices.Backward(r.cleanups[keep:]) {
		cleanup()
	}
	r.cleanups = r.cleanups[:keep]
}

// StartMiruvor starts a local cluster with `miructl playground` and the given flags. The Runner stops the cluster
// during its cleanup, but the caller may stop it earlier.
func (r *Runner) StartMiruvor(ctx context.Context, flags ...string) (*cluster.Cluster, error) {
	return r.Own(cluster.Miruvor(ctx, r.BinDir, flags...))
}

// StartDaemons starts a Miruvor cluster in the given layout. Use it for layouts that StartMiruvor cannot provide,
// such as several separate routers or several machines.
func (r *Runner) StartDaemons(ctx context.Context, l cluster.Layout) (*cluster.Cluster, error) {
	return r.Own(cluster.Daemons(ctx, r.BinDir, l, r.Out))
}

// Shards is the number of shards in a playground, and in a cluster that StartSmall starts.
const Shards = 16

// StartSmall starts a cluster with three stores, a router and a placement driver. Each of the five gets an equal
// share of the machine's cores, as with `miructl playground`.
func (r *Runner) StartSmall(ctx context.Context, l cluster.Layout) (*cluster.Cluster, error) {
	const stores, daemons = 3, 5
	l.Stores, l.Routers, l.Shards = stores, 1, Shards
	l.Flags = append(slices.Clip(l.Flags), fmt.Sprint("--cores=", (runtime.GOMAXPROCS(0)+daemons-1)/daemons))
	return r.StartDaemons(ctx, l)
}

// StartBesideRedis starts a local Miruvor cluster, and a Redis to compare it with. The Redis has two replicas and
// appendfsync everysec.
func (r *Runner) StartBesideRedis(ctx context.Context, program string) (ours, theirs *cluster.Cluster, err error) {
	if _, err := exec.LookPath(program); err != nil {
		return nil, nil, fmt.Errorf("install redis-server or give --redis: %w", err)
	}
	if theirs, err = r.Own(cluster.Redis(ctx, program, "everysec")); err != nil {
		return nil, nil, err
	}
	ours, err = r.StartMiruvor(ctx)
	return ours, theirs, err
}

// CheckEtcd fails if the program that --etcd names is missing, so that a study can fail before it has measured
// anything. An empty name is accepted, and means that etcd is not measured.
func CheckEtcd(program string) error {
	if _, err := exec.LookPath(program); err != nil && program != "" {
		return fmt.Errorf("install etcd, name it with --etcd, or leave it out with --etcd='': %w", err)
	}
	return nil
}

// StartEtcd starts three servers of etcd.
func (r *Runner) StartEtcd(ctx context.Context, program string) (*cluster.Cluster, error) {
	return r.Own(cluster.Etcd(ctx, program))
}

// Own makes the Runner responsible for stopping a newly started cluster. The cluster is stopped when the current
// Table.Measure returns, or otherwise when the benchmark ends. Own returns its arguments unchanged, so it can wrap a
// call: r.Own(cluster.Miruvor(ctx, dir)).
func (r *Runner) Own(c *cluster.Cluster, err error) (*cluster.Cluster, error) {
	if err == nil {
		r.Defer(c.Stop)
	}
	return c, err
}

// Say prints one line of progress.
func (r *Runner) Say(format string, args ...any) { fmt.Fprintf(r.Out, format+"\n", args...) }

// Rounds makes r.Rounds passes over the items, and calls "measure" for each item in each pass. The order rotates
// between passes, so that no item is always first. Each item is printed with %v in a progress message.
func Rounds[T any](r *Runner, items []T, measure func(item T) error) error {
	for round := range r.Rounds {
		for i := range items {
			item := items[(round+i)%len(items)]
			r.Say("round %d of %d: %v", round+1, r.Rounds, item)
			if err := measure(item); err != nil {
				return fmt.Errorf("%v: %w", item, err)
			}
		}
	}
	return nil
}

// Cost is the CPU time and the memory that server processes have used for a piece of work.
type Cost struct {
	CPU time.Duration
	// RSSBytes is the servers' total resident memory at the end of the measurement.
	RSSBytes int64
	// ByProcess has the CPU time and the memory of each process.
	ByProcess []usage.Spent
}

// Charge runs the callback. It returns the CPU time that the servers have used meanwhile, and their memory
// afterwards.
func Charge(servers []usage.Process, work func() error) (cost Cost, _ error) {
	before, err := usage.Take(servers)
	if err != nil {
		return cost, err
	}
	if err := work(); err != nil {
		return cost, err
	}
	after, err := usage.Take(servers)
	if err != nil {
		return cost, fmt.Errorf("measure the servers: %w", err)
	}
	cost.ByProcess, err = usage.Between(before, after)
	for _, s := range cost.ByProcess {
		cost.CPU += s.CPU
		cost.RSSBytes += s.RSSBytes
	}
	return cost, err
}

// Sleep pauses, unless ctx ends first.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
