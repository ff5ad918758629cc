// Package durability measures what each mode of durability costs: on loopback, with TLS, and with the
// delays of three zones. The tables are in run.go, and a mode's cluster and loads in mode.go.
//
// Each table starts a cluster for each mode. They take turns, and ratios are taken within a round.
package durability

import (
	"context"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/internal/delay"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Config describes a run.
type Config struct {
	*runner.Runner
	Callers []int // of the puts; a row for each
	Keys    int
	Window  time.Duration // of each measurement
	Rounds  int
	Only    runner.Only // names of tables
}

// Tables names what Run measures, in its order.
var Tables = []string{"loopback", "tls", "zones"}

// zoneDelays are usual for three zones of a cloud's region, with disks on the network.
var zoneDelays = cluster.Delays{RoundTrip: time.Millisecond, Sync: 2 * time.Millisecond}

// Validate refuses what Run cannot measure.
func (c Config) Validate() error {
	least := min(c.Keys, c.Rounds)
	for _, n := range c.Callers {
		least = min(least, n)
	}
	if least < 1 || c.Window <= 0 {
		return fmt.Errorf("--callers is %v, --keys %d, --rounds %d and --window %v: give positive values", c.Callers, c.Keys, c.Rounds, c.Window)
	}
	return c.Only.Check(Tables)
}

// Run measures each table. After an error it returns the tables that were complete.
func Run(ctx context.Context, c Config) (*result.Study, error) {
	s := &result.Study{Title: "The cost of durability", Intro: []string{fmt.Sprintf(
		"Three stores with %d shards share the disk of TMPDIR. Callers of one Go client write %s keys with values of %d bytes, and read other keys. "+
			"The modes take turns of %v, for %s. CPU is that of all servers for one call. "+
			"Figures are medians of the rounds. Ratios divide by wal.sync=interval, and have the lowest and the highest in brackets.",
		runner.Shards, report.Count(float64(c.Keys)), valueBytes, c.Window, plural.Of(c.Rounds, "round"))}}
	return c.Only.AddTables(ctx, s, Tables, c.loopback, c.withTLS, c.zones)
}

func (c Config) loopback(ctx context.Context) (result.Table, error) {
	return c.compare(ctx, "On loopback", modesOf(cluster.Layout{}), nil)
}

func (c Config) withTLS(ctx context.Context) (result.Table, error) {
	plain := &mode{name: "wal.sync=always, without TLS", layout: cluster.Layout{WALSync: "always"}}
	return c.compare(ctx, "With mutual TLS on every connection", append(modesOf(cluster.Layout{TLS: true}), plain), nil)
}

func (c Config) zones(ctx context.Context) (result.Table, error) {
	const title = "As in three zones"
	if err := delay.CheckTracer(ctx); err != nil {
		note := fmt.Sprintf("The table zones is skipped, because %v.", err)
		c.Say("%s", note)
		return result.Table{Title: title, Intro: note}, nil
	}
	return c.compare(ctx, title, modesOf(cluster.Layout{Delays: zoneDelays}), describeDelays)
}

// describeDelays gives the delays that the machine has really achieved.
func describeDelays(on *cluster.Cluster) (string, error) {
	roundTrip, err := delay.MeasureRoundTrip(zoneDelays.RoundTrip)
	if err != nil {
		return "", err
	}
	sync, err := on.MedianSync()
	return fmt.Sprintf("A proxy adds %v to each round trip to a store, also from the router, and a store's syncs take %v longer. "+
		"At the median, an echo through such a proxy took %s without load, and a sync %s.",
		zoneDelays.RoundTrip, zoneDelays.Sync, report.Micros(roundTrip.Microseconds()), report.Micros(sync.Microseconds())), err
}

// compare divides by the first mode. If describe is set, it writes the introduction after the loads.
func (c Config) compare(ctx context.Context, title string, modes []*mode, describe func(*cluster.Cluster) (string, error)) (result.Table, error) {
	table := result.Table{
		Title: title, Numbers: 2, Header: []string{"work", "mode", "per second", "p50", "p99", "CPU", "ratio of CPU", "ratio of p50"},
	}
	for _, m := range modes {
		c.Say("%s: starting %s", title, m.name)
		if err := m.start(ctx, c); err != nil {
			return table, fmt.Errorf("%s: %w", m.name, err)
		}
		defer m.stop()
	}
	for _, w := range c.works() {
		rows, err := c.measure(ctx, w, modes)
		if err != nil {
			return table, err
		}
		table.Rows = append(table.Rows, rows...)
	}
	if describe == nil {
		return table, nil
	}
	var err error
	table.Intro, err = describe(modes[1].cluster)
	return table, err
}

// measure returns a row for each mode.
func (c Config) measure(ctx context.Context, w work, modes []*mode) (rows [][]string, _ error) {
	var turns []turn
	for _, m := range modes {
		turns = append(turns, m.turn(w))
	}
	if err := runner.Rounds(c.Runner, c.Rounds, turns, func(_ int, t turn) error { return t.measure(ctx, c.Window) }); err != nil {
		return nil, err
	}
	base := turns[0].Load
	for i, t := range turns {
		cpu, cpuRatio := t.CPUCell(), t.Ratio(base, runner.Sample.CPUMicros)
		if t.beside != nil { // most of it is the writers'
			cpu, cpuRatio = "-", "-"
		}
		rows = append(rows, []string{
			w.name, modes[i].name, report.Count(t.Median(runner.Sample.PerSecond)),
			report.Micros(int64(t.Median(runner.Sample.P50Micros))), report.Micros(int64(t.Median(runner.Sample.P99Micros))),
			cpu, cpuRatio, t.Ratio(base, runner.Sample.P50Micros),
		})
	}
	return rows, nil
}
