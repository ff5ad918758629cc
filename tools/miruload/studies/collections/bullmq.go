package collections

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/miruvor/miruvor/tools/internal/bullmq"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// namespace is the name of the one-shard namespace in which the BullMQ queue is measured.
const namespace = "jobs"

// fewerAlone shortens the measurement of a BullMQ worker with a concurrency of 1, which is slow. The configured
// number of BullMQ jobs is divided by this value.
const fewerAlone = 4

type phase struct {
	name string
	mode bullmq.Mode
}

// phases lists the BullMQ workloads in the order in which they run: adding jobs, processing those jobs, and doing
// both at once.
var phases = []phase{{"add", bullmq.Add}, {"work off", bullmq.Work}, {"both at once", bullmq.AddAndWork}}

// jobSystem is one setup for measuring the job queue BullMQ. It names the server, and says how many jobs a worker
// processes at once. It also holds the results for adding jobs, for processing them, and for doing both together.
type jobSystem struct {
	name        string
	server      *server
	addrs       []string
	concurrency int
	loads       map[bullmq.Mode]*runner.Load
}

func newJobSystem(name string, concurrency int, on *server, moreAddrs ...string) *jobSystem {
	j := &jobSystem{name, on, append([]string{on.client.Options().Addr}, moreAddrs...), concurrency, map[bullmq.Mode]*runner.Load{}}
	for _, phase := range phases {
		j.loads[phase.mode] = &runner.Load{Cluster: on.cluster}
	}
	return j
}

func (j *jobSystem) String() string {
	return fmt.Sprintf("BullMQ, %s, concurrency %d", j.name, j.concurrency)
}

// addRow adds a table row that compares this setup with Redis, for one BullMQ workload such as adding jobs.
func (j *jobSystem) addRow(table *result.Table, p phase, onRedis *jobSystem) {
	l := j.loads[p.mode]
	runner.AddRow(table, runner.Text("phase", p.name), runner.Text("concurrency", strconv.Itoa(j.concurrency)), runner.Text("system", j.name),
		l.Cell(runner.Rate.As("jobs per second")), l.Cell(runner.CPU.As("CPU per job")), l.Ratio("rate / Redis", runner.Rate, onRedis.loads[p.mode]))
}

// bullMQ measures the throughput of one BullMQ queue on Redis, and on Miruvor in these setups:
//   - The queue is in a one-shard namespace. This is measured with a separate router, and with a router inside a
//     store's process.
//   - The queue's keys are spread over all shards. This is measured with one router, and with two.
func (s *study) bullMQ(ctx context.Context) (result.Table, error) {
	table := result.Table{
		Title: "BullMQ", Numbers: 3,
		Intro: fmt.Sprintf("One queue with default key names and %s empty jobs, or 1/%d of them with a concurrency of 1. One process of Node.js adds them "+
			"through one router, and has a worker on each. The namespace has one shard. On Redis, WAIT 1 follows the reply of each script.",
			report.Count(float64(s.Jobs)), fewerAlone),
	}
	dir, err := os.MkdirTemp("", "miruload-bullmq-")
	if err != nil {
		return table, err
	}
	defer os.RemoveAll(dir)
	programs, err := bullmq.Install(ctx, dir)
	if err != nil {
		return table, err
	}
	second, err := s.ours.cluster.AddRouter(ctx, s.BinDir)
	if err != nil {
		return table, err
	}
	namespaced, err := s.inNamespace(ctx)
	if err != nil {
		return table, err
	}
	combined, err := s.startCombined(ctx)
	if err != nil {
		return table, err
	}
	systems := func(concurrency int) []*jobSystem {
		return []*jobSystem{
			newJobSystem("Redis", concurrency, s.theirs),
			newJobSystem("in a namespace", concurrency, namespaced),
			newJobSystem("in a namespace, combined with leases", concurrency, combined),
			newJobSystem("spread keys", concurrency, s.ours),
		}
	}
	many, alone := append(systems(bullmq.InFlight), newJobSystem("spread keys, two routers", bullmq.InFlight, s.ours, second.Redis)), systems(1)
	queues := 0
	err = runner.Rounds(s.Runner, slices.Concat(many, alone), func(j *jobSystem) error {
		queues++
		if j.concurrency == 1 {
			return j.measure(ctx, programs, fmt.Sprint("queue-", queues), max(1, s.Jobs/fewerAlone), phases[:2])
		}
		return j.measure(ctx, programs, fmt.Sprint("queue-", queues), s.Jobs, phases)
	})
	if err != nil {
		return table, err
	}
	for _, phase := range phases {
		for _, j := range many {
			// Add a row for this setup, unless it has two routers and this phase only enqueues BullMQ jobs. Enqueuing
			// always uses a single router, so that row would repeat the one-router row.
			if phase.mode != bullmq.Add || len(j.addrs) == 1 {
				j.addRow(&table, phase, many[0])
			}
		}
	}
	for _, j := range alone {
		j.addRow(&table, phases[1], alone[0])
	}
	return table, nil
}

// inNamespace creates a one-shard namespace for the BullMQ queue, and starts a router that puts all its Redis clients
// into that namespace.
func (s *study) inNamespace(ctx context.Context) (*server, error) {
	ours := s.ours.cluster
	if err := ours.CreateNamespace(ctx, namespace); err != nil {
		return nil, err
	}
	router, err := ours.AddRouter(ctx, s.BinDir, "--redis-namespace="+namespace)
	if err != nil {
		return nil, err
	}
	return &server{cluster: ours, client: s.ConnectRedis(runner.RedisOptions(router.Redis, fillers))}, nil
}

// startCombined starts a cluster with a one-shard namespace, and with the router inside a store's process. It waits
// until that store leads the namespace's shard.
func (s *study) startCombined(ctx context.Context) (*server, error) {
	layout := cluster.CombinedWithLeases()
	layout.Namespace = namespace
	layout.RouterFlags = []string{"--redis-namespace=" + namespace}
	running, err := s.StartSmall(ctx, layout)
	if err != nil {
		return nil, err
	}
	srv := s.connect(running, "miruvor-redis")
	s.Say("waiting for the leader to follow its traffic")
	return srv, running.AwaitLocalReads(ctx, func(ctx context.Context) error { return srv.client.StrLen(ctx, "absent").Err() })
}

// measure runs each of the given BullMQ workloads once. It fails unless every BullMQ job runs exactly once, as it
// must when nothing crashes.
func (j *jobSystem) measure(ctx context.Context, programs bullmq.Programs, queue string, jobs int, phases []phase) error {
	// Set a timeout, because BullMQ may retry a failing command forever.
	ctx, cancel := context.WithTimeout(ctx, time.Minute+time.Duration(jobs)*50*time.Millisecond)
	defer cancel()
	var ledger *bullmq.Ledger
	for _, phase := range phases {
		if phase.mode != bullmq.Work {
			ledger = bullmq.NewLedger(queue + "-" + string(phase.mode))
		}
		err := j.loads[phase.mode].Record(func() (runner.Sample, error) {
			took, err := programs.Run(ctx, bullmq.Load{Mode: phase.mode, Addrs: j.addrs, Jobs: jobs, Concurrency: j.concurrency, Wait: j.server.wait}, ledger)
			return runner.Sample{Calls: jobs, Took: took}, err
		})
		switch {
		case err != nil:
			return err
		case len(ledger.Errors) > 0:
			return fmt.Errorf("%d calls failed, the first with: %s", len(ledger.Errors), ledger.Errors[0])
		case phase.mode == bullmq.Add:
			continue
		case ledger.Added() != jobs || ledger.Repeats() > 0:
			return fmt.Errorf("%d of %d jobs were added, and %d ran again", ledger.Added(), jobs, ledger.Repeats())
		}
		if err := ledger.Check(ctx, j.server.client); err != nil {
			return err
		}
	}
	return nil
}
