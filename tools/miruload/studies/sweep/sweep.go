// Package sweep shows how the servers' CPU time per operation grows when one parameter is varied: the number of
// concurrent clients, of shards or of keys, or the size of a value. The code calls that parameter an axis, and each
// of its values a point.
//
// The noise on a machine varies over time. So the benchmark makes several passes over all points, and reports the
// median for each point.
package sweep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/load"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// Study declares the command `miruload sweep`.
func Study(r *runner.Runner) runner.Study {
	s := &study{Config: Config{Runner: r}}
	var names []string
	var tables []runner.Table
	for _, a := range axes() {
		names = append(names, a.name)
		tables = append(tables, runner.Table{Name: a.name, Measure: func(ctx context.Context) (result.Table, error) { return s.vary(ctx, a) }})
	}
	return runner.Study{
		Name:  "sweep",
		Short: "Show how the cost of an operation grows",
		Long: `Starts clusters of three stores and measures puts and gets with 1 to 4,096
callers, 1 to 256 shards, values of 16 B to 64 KiB, and 10,000 to 1,000,000
keys, one of these at a time.`,
		Flags: func(f *runner.Flags) {
			f.Only("vary only these", names)
			runner.Numbers(f, &s.Points, "points", nil, "measure at these `numbers` instead; --only must name one thing")
			f.StringSliceVar(&s.Mixes, "mixes", defaultMixes, "`workloads` at each point: put, get, ycsb-a to ycsb-f")
			runner.Number(f, &s.Callers, "callers", 0, "concurrent callers (default 256, or 1,024 where shards are varied)").AtLeast(0)
			runner.Number(f, &s.Most, "most", 0, "skip points above this `number`; 0 skips none").AtLeast(0)
			runner.Number(f, &s.Rounds, "rounds", 1, "how often each point is measured").AtMost(maxRounds)
			runner.Number(f, &s.Window, "window", 4*time.Second, "how long each point is measured").AtLeast(100 * time.Millisecond)
		},
		Validate: s.validate,
		Run:      s.introduce,
		Tables:   tables,
	}
}

// Config configures a sweep.
type Config struct {
	*runner.Runner
	// Points, if set, lists the values to try for the parameter that the benchmark varies. It replaces the default
	// list.
	Points []int
	// Mixes are the workloads that are measured for each value of the varied parameter, in this order.
	Mixes []string
	// Callers, if set, overrides the number of concurrent clients. It is ignored if the benchmark varies that number.
	Callers int
	// Most, if set, is an upper limit for the parameter that the benchmark varies. Larger values are skipped.
	Most int
}

const maxRounds = 20

var defaultMixes = []string{"put", "get"}

// study holds the flags of `miruload sweep`, and its report. Charts are added to the report as each parameter is
// measured.
type study struct {
	Config
	report *result.Study
}

// distinct removes duplicates, and keeps the first occurrence of each value.
func distinct[T comparable](all []T) (kept []T) {
	for _, one := range all {
		if !slices.Contains(kept, one) {
			kept = append(kept, one)
		}
	}
	return kept
}

func (s *study) validate() error {
	for _, mix := range s.Mixes {
		if _, err := workload.ParseMix(mix); err != nil {
			return err
		}
	}
	if len(s.Points) > 0 && len(s.Only) != 1 {
		return errors.New("--points needs one thing to vary: name it with --only")
	}
	return nil
}

func (s *study) introduce(context.Context) (*result.Study, error) {
	s.report = &result.Study{
		Title: "How cost grows",
		Intro: []string{
			fmt.Sprintf("One thing is varied at a time; else there are %s keys with values of %d B, the Go client, 16 shards, three stores and a router. ",
				report.Count(keys), valueBytes) + "Cost is user and system CPU time of all server processes per operation.",
			fmt.Sprintf("Each point was measured for %v, %s; medians count. Ratios are taken round by round. The client runs on the same cores.",
				s.Window, plural.Of(s.Rounds, "time")),
		},
	}
	return s.report, nil
}

func (s *study) vary(ctx context.Context, a axis) (result.Table, error) {
	m := newMeasurement(s.Config, a)
	if err := m.measure(ctx); err != nil {
		return result.Table{}, err
	}
	s.report.Charts = append(s.report.Charts, m.charts()...)
	return m.table(), nil
}

// Cells holds the repeated measurements of each workload at each value of the varied parameter.
type Cells map[At]*result.Cell

// At is the key of one result in a sweep. Mix names the workload, and Point is the parameter's value.
type At struct {
	Mix   string
	Point int
}

// Measure runs the workloads at each value of the named parameter, such as "shards". It returns the figures instead
// of a report.
func Measure(ctx context.Context, c Config, varied string) (Cells, error) {
	for _, a := range axes() {
		if a.name == varied {
			m := newMeasurement(c, a)
			return m.cells, m.measure(ctx)
		}
	}
	return nil, fmt.Errorf("there is no axis %q", varied)
}

// measurement holds the results of varying one parameter.
type measurement struct {
	Config
	axis  axis
	cells Cells
}

func newMeasurement(c Config, a axis) *measurement {
	c.Mixes = distinct(c.Mixes)
	if len(c.Mixes) == 0 {
		c.Mixes = defaultMixes
	}
	if len(c.Points) > 0 {
		a.points = slices.Sorted(slices.Values(distinct(c.Points)))
	}
	if c.Most > 0 {
		a.points = slices.DeleteFunc(a.points, func(n int) bool { return n > c.Most })
	}
	if a.callers > 0 {
		a.callers = cmp.Or(c.Callers, a.callers)
	}
	return &measurement{Config: c, axis: a, cells: Cells{}}
}

// The method "measure" tries all values of the parameter under study. It repeats this m.Rounds times. If each value
// needs its own cluster, each repetition starts with a different value.
func (m *measurement) measure(ctx context.Context) error {
	points := m.axis.points
	for round := range m.Rounds {
		m.Say("round %d of %d: %s", round+1, m.Rounds, m.axis.unit)
		if m.axis.flags == nil {
			if err := m.on(ctx, nil, points); err != nil {
				return err
			}
			continue
		}
		for i := range points {
			point := points[(round+i)%len(points)]
			if err := m.on(ctx, m.axis.flags(point), []int{point}); err != nil {
				return err
			}
		}
	}
	return nil
}

// The method "on" starts a cluster with the given flags, and measures every workload at each of the given points.
func (m *measurement) on(ctx context.Context, flags []string, points []int) error {
	running, err := m.StartMiruvor(ctx, flags...)
	if err != nil {
		return err
	}
	defer running.Stop()
	for _, point := range points {
		for i, work := range m.Mixes {
			if err := m.point(ctx, running, point, work, i == 0); err != nil {
				return fmt.Errorf("%d %s, %s: %w", point, m.axis.unit, work, err)
			}
		}
	}
	return nil
}

func (m *measurement) point(ctx context.Context, on *cluster.Cluster, point int, work string, fill bool) error {
	kv, err := target.Open(ctx, "miruvor", target.Options{Endpoints: on.Endpoints("miruvor")})
	if err != nil {
		return err
	}
	defer kv.Close()
	c := load.Config{
		Target: "miruvor", Connections: []target.KV{kv}, Servers: on.Processes,
		Mix: work, Keys: keys, ValueBytes: valueBytes, Callers: m.axis.callers,
		Warmup: m.Window / 4, Duration: m.Window,
	}
	if m.axis.load != nil {
		m.axis.load(&c, point)
	}
	if fill {
		if err := load.Preload(ctx, c); err != nil {
			return err
		}
	}
	l, err := load.New(c)
	if err != nil {
		return err
	}
	r, err := l.Run(ctx)
	if err != nil {
		return err
	}
	at := At{work, point}
	if m.cells[at] == nil {
		m.cells[at] = &result.Cell{System: fmt.Sprintf("%d %s", point, m.axis.unit), Work: work, Callers: c.Callers}
	}
	m.cells[at].Rounds = append(m.cells[at].Rounds, r)
	m.Say("%-32s %-6s %8.0f ops/s  %7.1f us/op  p99 %7.2f ms",
		fmt.Sprintf("%s %s", report.Count(float64(point)), m.axis.unit), work,
		r.OpsPerSecond, result.CPUPerOp(r), result.P99(r)/1e3)
	return nil
}

func (m *measurement) table() result.Table {
	t := result.Table{
		Title: "Cost by " + m.axis.unit, Intro: m.verdict(), Numbers: 0,
		Header: []string{
			m.axis.unit, "work", "server CPU us/op", "ratio to the first", "client CPU us/op", "ops/s", "p50 ms", "p99 ms", "memory MiB", "others' CPU %", "errors",
		},
	}
	if m.axis.callers > 0 {
		t.Title += ", " + plural.Of(m.axis.callers, "caller")
	}
	others := func(r *result.Run) float64 { return r.OtherCPUPercent }
	for _, work := range m.Mixes {
		for _, point := range m.axis.points {
			c := m.cells[At{work, point}]
			of := func(metric result.Metric) float64 { return c.Of(metric).Median }
			growth := c.Ratio(result.CPUPerOp, m.cells[At{work, m.axis.points[0]}], result.CPUPerOp)
			t.Rows = append(t.Rows, []string{
				report.Count(float64(point)), work,
				report.Figure(of(result.CPUPerOp)), report.Ratio(growth), report.Figure(of(result.ClientCPU)), report.Count(of(result.OpsPerSecond)),
				report.Figure(of(result.P50) / 1e3), report.Figure(of(result.P99) / 1e3),
				report.Count(of(result.Memory) / (1 << 20)), report.Count(of(others)), report.Count(float64(c.Failures())),
			})
		}
	}
	return t
}

// verdict returns a text for the report, such as "A put costs 1.2 times as much with 64 shards as with 8". The text
// also says whether the performance target is met. If there is no target, verdict returns "".
func (m *measurement) verdict() string {
	asked := m.axis.asked
	if asked == nil {
		return ""
	}
	var text string
	for _, work := range m.Mixes {
		from, to := m.cells[At{work, asked.from}], m.cells[At{work, asked.to}]
		if from == nil || to == nil {
			continue
		}
		ratio := to.Ratio(result.CPUPerOp, from, result.CPUPerOp)
		met := "met"
		if ratio.Median > asked.most {
			met = "missed"
		}
		text += fmt.Sprintf("A %s costs %s times as much with %s %s as with %s (wanted: at most %s, %s). ", work,
			report.Figure(ratio.Median), report.Count(float64(asked.to)), m.axis.unit, report.Count(float64(asked.from)), report.Figure(asked.most), met)
	}
	return text
}

func (m *measurement) charts() []result.Chart {
	cost := result.Chart{Title: "Server CPU by " + m.axis.unit, X: m.axis.unit, Y: "us per operation", LogX: true, LogY: true}
	speed := result.Chart{Title: "Throughput by " + m.axis.unit, X: m.axis.unit, Y: "operations per second", LogX: true}
	tail := result.Chart{Title: "Latency by " + m.axis.unit, X: m.axis.unit, Y: "milliseconds", LogX: true, LogY: true}
	for _, work := range m.Mixes {
		for _, point := range m.axis.points {
			c, x := m.cells[At{work, point}], float64(point)
			cost.Add(work, x, c.Of(result.CPUPerOp).Median)
			speed.Add(work, x, c.Of(result.OpsPerSecond).Median)
			tail.Add(work+" p50", x, c.Of(result.P50).Median/1e3)
			tail.Add(work+" p99", x, c.Of(result.P99).Median/1e3)
		}
	}
	return []result.Chart{cost, speed, tail}
}

// axis is a parameter that the benchmark varies, and "points" lists the values to try. Some parameters, such as the
// value size, change only the workload. Others, such as the number of shards, need a new cluster for each value.
type axis struct {
	name, unit string
	points     []int
	callers    int // callers is the number of concurrent clients. It is 0 if the benchmark varies that number.
	// load applies one value of the parameter under study to the workload's configuration. It is nil for a parameter
	// that affects only the cluster.
	load func(*load.Config, int)
	// If the function "flags" is set, each value of the parameter under study gets a new cluster. The function
	// returns that cluster's flags for `miructl playground`. Without the function, all values are measured on one
	// cluster.
	flags func(int) []string
	// The field "asked" is an optional performance target for the CPU time per operation. For example, an operation
	// may cost at most 1.3 times as much with 64 shards as with 8.
	asked *growth
}

// growth is a performance target that limits how the CPU time per operation grows with a parameter. Take growth{from:
// 8, to: 64, most: 1.5} for the number of shards. An operation may then cost at most 1.5 times as much with 64 shards
// as with 8.
type growth struct {
	from, to int
	most     float64
}

// These are the workload's default parameters. The benchmark varies one parameter at a time, and leaves the others at
// these values.
const (
	keys       = 100_000
	valueBytes = 100
	callers    = 256
	// many is the number of concurrent clients to use while the number of shards is varied. This many clients keep
	// all shards busy.
	many = 1024
)

func axes() []axis {
	return []axis{
		{
			name: "callers", unit: "callers", points: []int{1, 4, 16, 64, 256, 1024, 4096},
			load: func(c *load.Config, n int) { c.Callers = n },
		},
		{
			name: "shards", unit: "shards", points: []int{1, 4, 8, 16, 64, 256}, callers: many,
			flags: func(n int) []string { return []string{fmt.Sprintf("--shards=%d", n)} },
			asked: &growth{8, 64, 1.3},
		},
		{
			name: "value", unit: "bytes of a value", points: []int{16, 128, 1 << 10, 8 << 10, 64 << 10}, callers: callers,
			load: func(c *load.Config, n int) {
				c.ValueBytes = n
				// Large values get fewer keys, so that the data stays within 200 MiB.
				c.Keys = uint64(min(keys, 200<<20/n))
			},
		},
		{
			name: "keys", unit: "keys", points: []int{10_000, 100_000, 1_000_000}, callers: callers,
			load: func(c *load.Config, n int) { c.Keys = uint64(n) },
			// A non-nil "flags" function makes the benchmark start a new cluster for each key count. That is wanted
			// here, so that no keys are left over from earlier measurements.
			flags: func(int) []string { return nil },
			asked: &growth{10_000, 1_000_000, 2},
		},
	}
}
