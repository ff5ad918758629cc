// Package capacity measures how the rates of puts, gets, transfers (two-key transactions) and a restore grow with the
// number of stores. It can work in three ways:
//   - The processes run on separate machines, which are reached through ssh.
//   - The processes share one machine. A cgroup limits each to a small share of a core, to imitate a slow machine of
//     its own.
//   - The processes share one machine without limits. This gives only an upper bound for the rate, computed from the
//     busiest process's CPU time per operation.
package capacity

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/miruvor/miruvor/tools/internal/cgroup"
	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/load"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/studies/transactions"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// size holds the measurements for one cluster size, which is a number of stores.
type size struct {
	stores  int
	samples map[string]*runner.Load // the measurements of each load, by the load's name
	// clientCores is the load generator's own CPU use, in cores, by workload name. Each entry is the highest value
	// measured.
	clientCores map[string]float64
}

func (z *size) String() string { return fmt.Sprint(z.stores, " stores") }

// run measures each cluster size s.Rounds times, on a new cluster each time.
func (s *study) run(ctx context.Context) (*result.Study, error) {
	for _, stores := range s.Stores {
		z := &size{stores: stores, samples: map[string]*runner.Load{}, clientCores: map[string]float64{}}
		for _, name := range loadNames {
			z.samples[name] = &runner.Load{Name: name}
		}
		s.sizes = append(s.sizes, z)
	}
	if !s.Layout.Remote() {
		s.unlimited = s.checkCgroups()
	}
	s.Say("%s", s.method())
	if s.Only.Has(restoreLoad) {
		if err := s.makeBackup(ctx); err != nil {
			return nil, err
		}
	}
	if err := runner.Rounds(s.Runner, s.sizes, func(z *size) error { return s.measure(ctx, z) }); err != nil {
		return nil, err
	}
	return s.report(), nil
}

func (s *study) checkCgroups() error {
	if s.NoCgroups {
		return errors.New("--no-cgroups")
	}
	group, err := cgroup.LimitCPU(s.coresPerProcess())
	if err != nil {
		return err
	}
	return group.Remove()
}

func (s *study) measure(ctx context.Context, z *size) (err error) {
	running, err := s.StartDaemons(ctx, s.layout(z.stores))
	if err != nil {
		return err
	}
	var groups []cgroup.Group
	defer func() {
		if err != nil && ctx.Err() == nil {
			err = errors.Join(err, running.CheckRunning())
		}
		running.Stop()
		for _, g := range groups {
			err = errors.Join(err, g.Remove())
		}
	}()
	if len(running.Machines) > len(s.machines) {
		s.machines = running.Machines
	}
	kv, err := target.Open(ctx, "miruvor", target.Options{Endpoints: running.Endpoints("miruvor")})
	if err != nil {
		return err
	}
	defer kv.Close()
	loads, err := s.prepareLoads(ctx, running, kv, z.stores)
	if err != nil {
		return err
	}
	if !s.Layout.Remote() && s.unlimited == nil {
		if groups, err = limitCPU(running.Processes, s.coresPerProcess()); err != nil {
			return fmt.Errorf("limit the CPU, which --no-cgroups leaves out: %w", err)
		}
	}
	for _, l := range loads {
		if err := s.record(ctx, z, l); err != nil {
			return fmt.Errorf("%s: %w", l.Name, err)
		}
	}
	if s.Only.Has(restoreLoad) {
		return s.restore(ctx, z, running)
	}
	return nil
}

func (s *study) layout(stores int) cluster.Layout {
	l := s.Layout
	l.Stores, l.Routers, l.Shards = stores, s.routers(stores), stores*s.ShardsPerStore
	if !l.Remote() {
		l.Flags = []string{fmt.Sprint("--cores=", math.Ceil(s.coresPerProcess()))}
	}
	return l
}

// prepareLoads returns the workloads that the user has chosen with --only, and writes their initial keys. Call it
// before limiting the processes' CPU, because the limits would slow these writes.
func (s *study) prepareLoads(ctx context.Context, on *cluster.Cluster, kv target.KV, stores int) (selected []*runner.Load, _ error) {
	count, callers := s.KeysPerStore*uint64(stores), s.CallersPerStore*stores
	keys, err := workload.NewKeys(keyBytes, count)
	if err != nil {
		return nil, err
	}
	if err := load.Preload(ctx, load.Config{Connections: []target.KV{kv}, Keys: count, KeyBytes: keyBytes, ValueBytes: valueBytes}); err != nil {
		return nil, err
	}
	get := func(ctx context.Context, _ int) error {
		key := keys.Key(rand.N(count))
		_, found, err := kv.Get(ctx, key)
		if err == nil && !found {
			return fmt.Errorf("safety violation: the key %s is lost", key)
		}
		return err
	}
	put := func(ctx context.Context, _ int) error {
		value := make([]byte, valueBytes)
		workload.Filler(value, rand.Uint64())
		return kv.Put(ctx, keys.Key(rand.N(count)), value)
	}
	for _, l := range []*runner.Load{
		{Name: "gets", Cluster: on, Callers: callers, Call: get},
		{Name: "puts", Cluster: on, Callers: callers, Call: put},
		transactions.Transfers("transfers", on, kv, max(1, callers/callersPerTransfer)),
	} {
		if !s.Only.Has(l.Name) {
			continue
		}
		if l.Prepare != nil {
			if err := l.Prepare(ctx); err != nil {
				return nil, err
			}
			l.Prepare = nil
		}
		selected = append(selected, l)
	}
	return selected, nil
}

// limitCPU puts each process into its own cgroup, limited to the given number of cores. Even after an error, it
// returns the cgroups that were created.
func limitCPU(processes []usage.Process, cores float64) (groups []cgroup.Group, _ error) {
	for _, p := range processes {
		group, err := cgroup.LimitCPU(cores)
		if err != nil {
			return groups, err
		}
		groups = append(groups, group)
		if err := group.Add(p.PID); err != nil {
			return groups, err
		}
	}
	return groups, nil
}

func (s *study) record(ctx context.Context, z *size, l *runner.Load) error {
	began := time.Now()
	client, err := runner.Charge([]usage.Process{usage.Self()}, func() error { return l.Measure(ctx, s.Window) })
	if err != nil {
		return err
	}
	z.clientCores[l.Name] = max(z.clientCores[l.Name], client.CPU.Seconds()/time.Since(began).Seconds())
	all := z.samples[l.Name]
	all.Samples = append(all.Samples, l.Samples...)
	s.Say("  %s: %s per second", l.Name, l.Cell(runner.Rate).Text)
	return nil
}
