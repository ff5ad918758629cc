// Package runner runs the studies in miruload/studies. A study declares its flags and tables (study.go, flags.go).
// The runner starts and stops the study's clusters and clients. It measures the study's loads in rounds, each load
// once per round (load.go), and turns the samples into medians and ratios (columns.go).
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

// Runner is one run of a study. It owns the study's clusters and clients, and stops them in the reverse order of
// their start. Whatever was started for one Table is stopped when that table is measured. The rest is stopped when
// the study ends.
type Runner struct {
	// BinDir holds miructl and the daemons.
	BinDir string
	// Out receives progress messages.
	Out io.Writer
	// Save writes the report files. A long study calls it to keep its results so far.
	Save func(*result.Study) error
	// Began is when the study started.
	Began time.Time

	// Rounds is how often each load is measured. The field Window is the length of one measurement. A study sets both
	// fields through its flags.
	Rounds int
	Window time.Duration
	// Only holds the parts of the study that --only has selected.
	Only Only

	cleanups []func()
}

// Defer schedules a cleanup for the end of the Table that is being measured. Outside a Table, the cleanup runs when
// the study ends.
func (r *Runner) Defer(cleanup func()) { r.cleanups = append(r.cleanups, cleanup) }

// cleanUp runs r.cleanups[keep:] in reverse order.
func (r *Runner) cleanUp(keep int) {
	for _, cleanup := range slices.Backward(r.cleanups[keep:]) {
		cleanup()
	}
	r.cleanups = r.cleanups[:keep]
}

// StartMiruvor starts a playground, which the Runner stops during its cleanup. A study may also stop the cluster
// earlier, as it may any cluster of the Runner.
func (r *Runner) StartMiruvor(ctx context.Context, flags ...string) (*cluster.Cluster, error) {
	return r.Own(cluster.Miruvor(ctx, r.BinDir, flags...))
}

// StartDaemons starts Miruvor in a layout that the playground does not offer.
func (r *Runner) StartDaemons(ctx context.Context, l cluster.Layout) (*cluster.Cluster, error) {
	return r.Own(cluster.Daemons(ctx, r.BinDir, l, r.Out))
}

// Shards is the number of shards in a playground, and in a cluster that StartSmall starts.
const Shards = 16

// StartSmall starts a cluster with three stores and a router. The machine's cores are divided among the daemons as in
// a playground.
func (r *Runner) StartSmall(ctx context.Context, l cluster.Layout) (*cluster.Cluster, error) {
	const stores, daemons = 3, 5
	l.Stores, l.Routers, l.Shards = stores, 1, Shards
	l.Flags = append(slices.Clip(l.Flags), fmt.Sprint("--cores=", (runtime.GOMAXPROCS(0)+daemons-1)/daemons))
	return r.StartDaemons(ctx, l)
}

// StartBesideRedis starts a playground, and a Redis with two replicas and appendfsync everysec.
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

// Own registers a cluster, so that the Runner stops the cluster during its cleanup. The arguments are the results of
// a function that starts a cluster, and are returned unchanged.
func (r *Runner) Own(c *cluster.Cluster, err error) (*cluster.Cluster, error) {
	if err == nil {
		r.Defer(c.Stop)
	}
	return c, err
}

// Say prints one line of progress.
func (r *Runner) Say(format string, args ...any) { fmt.Fprintf(r.Out, format+"\n", args...) }

// Rounds measures every item r.Rounds times. The order of the items rotates from one repetition to the next. Progress
// messages format an item with %v.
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

// Cost is what some servers spent on a piece of work.
type Cost struct {
	CPU time.Duration
	// RSSBytes is the servers' resident memory when the work has ended.
	RSSBytes int64
	// ByProcess has the CPU time and the memory of each process.
	ByProcess []usage.Spent
}

// Charge runs the callback, and returns what the servers have spent meanwhile.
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
