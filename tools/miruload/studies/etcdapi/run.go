// Package etcdapi measures etcd's API on Miruvor and on etcd, with the requests of a Kubernetes API server. It has three
// studies: the cost of each request (run.go), a large etcd (large.go), and many etcds in one cluster (tenants.go).
package etcdapi

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Study declares the command "miruload etcd-api".
func Study(r *runner.Runner) runner.Study {
	s := &study{Runner: r}
	return runner.Study{
		Name:  "etcd-api",
		Short: "Measure etcd's API beside etcd, with the requests of Kubernetes",
		Long: `Starts three stores with three routers, and three members of etcd. Measures gets,
lists, counts and locks, updates that three clients watch, and those updates
while old revisions are removed. Fails if a list lacks a key, or a watch misses
an event.`,
		Flags: func(f *runner.Flags) {
			f.StringVar(&s.Etcd, "etcd", "etcd", "`program` of etcd; empty leaves it out")
			f.BoolVar(&s.LogOnDisk, "log-on-disk", false, "use raft.log=disk, which keeps the log on disk as etcd does")
			runner.Numbers(f, &s.Writers, "writers", []int{1, 8, 64}, "concurrent clients that update")
			runner.Number(f, &s.Keys, "keys", 10_000, "keys in a list")
			runner.Number(f, &s.Holders, "holders", 36_000, "former holders of a lock; ten a second leave the default in an hour")
			runner.Number(f, &s.ValueBytes, "value-size", 2048, "`bytes` of a value").AtMost(1 << 20)
			runner.Number(f, &s.ValueBytes, "value-bytes", 2048, "`bytes` of a value; another name of --value-size")
			runner.Number(f, &s.Window, "window", 2500*time.Millisecond, "time of each measurement")
			runner.Number(f, &s.Rounds, "rounds", 3, "measurements of each load")
			runner.Number(f, &s.WarmUp, "warm-up", 70*time.Second, "time of updates before the table trimming is measured; Miruvor trims after a minute")
		},
		Run: s.setUp,
		Tables: []runner.Table{
			{Name: "reads", Measure: s.reads},
			{Name: "locks", Measure: s.locks},
			{Name: "updates", Measure: s.updates},
			{Name: "trimming", Measure: s.trimming},
		},
	}
}

type study struct {
	*runner.Runner
	Etcd             string
	LogOnDisk        bool
	Writers          []int
	Keys, ValueBytes int
	Holders          int
	WarmUp           time.Duration
}

// system is Miruvor or etcd, with a client for each of its three endpoints.
type system struct {
	name    string
	cluster *cluster.Cluster
	clients []*clientv3.Client
}

func (s *study) setUp(context.Context) (*result.Study, error) {
	if err := runner.CheckEtcd(s.Etcd); err != nil {
		return nil, err
	}
	log := "memory"
	if s.LogOnDisk {
		log = "disk"
	}
	return &result.Study{Title: "etcd's API beside etcd", Intro: []string{fmt.Sprintf(
		"Three stores with raft.log=%s and three routers, beside three members of etcd. Clients are divided over the routers or members, and values have %s. "+
			"The loads of a table take turns of %v, for %s. CPU is that of all servers. "+
			"Figures are medians of the rounds, and ratios have the lowest and the highest in brackets.",
		log, plural.Of(s.ValueBytes, "byte"), s.Window, plural.Of(s.Rounds, "round"))}}, nil
}

// start starts new systems for one table, with Miruvor first.
func (s *study) start(ctx context.Context) ([]*system, error) {
	ours, err := s.StartDaemons(ctx, cluster.Layout{Stores: 3, Routers: 3, Shards: 3, LogOnDisk: s.LogOnDisk, Etcd: true})
	if err != nil {
		return nil, err
	}
	systems := []*system{{name: "Miruvor", cluster: ours}}
	if s.Etcd != "" {
		theirs, err := s.StartEtcd(ctx, s.Etcd)
		if err != nil {
			return nil, err
		}
		systems = append(systems, &system{name: "etcd", cluster: theirs})
	}
	for _, sys := range systems {
		if err := sys.connect(ctx, s.Runner); err != nil {
			return nil, fmt.Errorf("connect to %s: %w", sys.name, err)
		}
	}
	return systems, nil
}

func (sys *system) connect(ctx context.Context, r *runner.Runner) error {
	for _, addr := range sys.cluster.Endpoints("etcd") {
		c, err := clientv3.New(clientv3.Config{Endpoints: []string{addr}, Logger: zap.NewNop()})
		if err != nil {
			return err
		}
		r.Defer(func() { c.Close() })
		sys.clients = append(sys.clients, c)
		if err := sys.cluster.Await(ctx, time.Minute, func(ctx context.Context) error {
			_, err := c.Get(ctx, "probe")
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

func (sys *system) clientOf(caller int) *clientv3.Client { return sys.clients[caller%len(sys.clients)] }

// value returns bytes that do not compress.
func (s *study) value() string {
	value := make([]byte, s.ValueBytes)
	for i := range value {
		value[i] = byte(rand.Uint32())
	}
	return string(value)
}

// addRows adds the loads of one kind of request, which are in the order of the systems.
func addRows(table *result.Table, request string, systems []*system, loads []*runner.Load) {
	var etcd *runner.Load
	if len(loads) > 1 {
		etcd = loads[1]
	}
	for i, l := range loads {
		runner.AddRow(table, runner.Text("request", request), runner.Text("system", systems[i].name),
			l.Cell(runner.Rate), l.Cell(runner.P50), l.Cell(runner.P99), l.Cell(runner.CPU), l.Ratio("CPU / etcd", runner.CPU, etcd))
	}
}
