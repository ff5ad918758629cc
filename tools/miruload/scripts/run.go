// Package scripts measures EVAL and MULTI on Miruvor and on a replicated Redis, in one run.
package scripts

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// Config describes a run. All fields are required.
type Config struct {
	BinDir   string // of miructl and the daemons
	Redis    string // the program redis-server
	Callers  int
	Duration time.Duration // of each measurement
	Out      io.Writer     // for progress messages
}

// system is a running cluster and the addresses over which the callers are spread.
type system struct {
	name    string
	cluster *cluster.Cluster
	addrs   []string
	wait    bool // each call ends with WAIT 1
}

// Run starts both clusters, measures each workload on them in turn, and stops them.
func Run(ctx context.Context, c Config) (*result.Study, error) {
	if c.Callers < 1 || c.Duration <= 0 {
		return nil, fmt.Errorf("--callers is %d and --duration is %v: give positive values", c.Callers, c.Duration)
	}
	began := time.Now()
	theirs, err := cluster.Redis(ctx, c.Redis, "everysec")
	if err != nil {
		return nil, err
	}
	defer theirs.Stop()
	ours, err := cluster.Miruvor(ctx, c.BinDir)
	if err != nil {
		return nil, err
	}
	defer ours.Stop()
	second, err := ours.AddRouter(ctx, c.BinDir)
	if err != nil {
		return nil, err
	}
	routers := append(ours.Endpoints("miruvor-redis"), second.Redis)
	systems := []system{
		{"Miruvor", ours, routers[:1], false},
		{"Miruvor, 2 routers", ours, routers, false},
		{"Redis, WAIT 1", theirs, theirs.Endpoints("redis"), true},
	}
	table := result.Table{
		Title: "Calls", Header: []string{"workload", "system", "per second", "p50", "p99", "server CPU per call"}, Numbers: 2,
	}
	for _, w := range workloads {
		for _, s := range systems {
			fmt.Fprintf(c.Out, "%s: %s\n", w.name, s.name)
			m, err := measure(ctx, c, s, w)
			if err != nil {
				return nil, fmt.Errorf("%s on %s: %w", w.name, s.name, err)
			}
			n := len(m.micros)
			table.Rows = append(table.Rows, []string{
				w.name, s.name, report.Count(float64(n) / m.took.Seconds()),
				report.Micros(m.micros[n/2]), report.Micros(m.micros[n*99/100]), report.Micros(m.cpu.Microseconds() / int64(n)),
			})
		}
	}
	s := &result.Study{
		Title: "Scripts and transactions", Tables: []result.Table{table},
		Intro: []string{fmt.Sprintf("%d connections with one call at a time, for %v each. Both systems have three replicas; Redis has "+
			"appendfsync everysec and gets WAIT 1 in the same round trip. No call failed, and the counters add up to the calls.", c.Callers, c.Duration)},
	}
	s.Stamp(began)
	return s, nil
}
