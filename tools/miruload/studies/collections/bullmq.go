package collections

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/miruvor/miruvor/tools/internal/bullmq"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// phases are the loads of BullMQ, in their order. Work empties the queue that Add has filled.
var phases = []struct {
	name string
	mode bullmq.Mode
}{{"add", bullmq.Add}, {"work off", bullmq.Work}, {"both at once", bullmq.AddAndWork}}

// jobSystem is where BullMQ runs, with the measurements of each phase.
type jobSystem struct {
	name   string
	server *server
	addrs  []string
	phases map[bullmq.Mode]*runner.Load
}

func newJobSystem(name string, on *server, moreAddrs ...string) *jobSystem {
	j := &jobSystem{name, on, append([]string{on.client.Options().Addr}, moreAddrs...), map[bullmq.Mode]*runner.Load{}}
	for _, phase := range phases {
		j.phases[phase.mode] = &runner.Load{Cluster: on.cluster}
	}
	return j
}

func (j *jobSystem) String() string { return "BullMQ on " + j.name }

// bullMQ compares the rate of one queue on one router, on two, and on Redis.
func (s *study) bullMQ(ctx context.Context) (result.Table, error) {
	table := result.Table{
		Title: "BullMQ", Numbers: 2,
		Intro: fmt.Sprintf("One queue with default key names and %s empty jobs, %d in flight. One process of Node.js adds them through one router, "+
			"and has a worker on each. On Redis, WAIT 1 follows the reply of each script.", report.Count(float64(s.Jobs)), bullmq.InFlight),
		Header: []string{"phase", "system", "jobs per second", "CPU per job", "rate / Redis", "rate / one router"},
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
	theirs, one, two := newJobSystem("Redis", s.theirs), newJobSystem("one router", s.ours), newJobSystem("two routers", s.ours, second.Redis)
	systems := []*jobSystem{theirs, one, two}
	queues := 0
	err = runner.Rounds(s.Runner, s.Rounds, systems, func(_ int, j *jobSystem) error {
		queues++
		return j.measure(ctx, programs, fmt.Sprint("queue-", queues), s.Jobs)
	})
	if err != nil {
		return table, err
	}
	for _, phase := range phases {
		for _, j := range systems {
			if j == two && phase.mode == bullmq.Add {
				continue // the producer uses one router
			}
			l, byOne := j.phases[phase.mode], "-"
			if j == two {
				byOne = l.Ratio(one.phases[phase.mode], runner.Sample.PerSecond)
			}
			table.Rows = append(table.Rows, []string{
				phase.name, j.name, report.Count(l.Median(runner.Sample.PerSecond)), l.CPUCell(), l.Ratio(theirs.phases[phase.mode], runner.Sample.PerSecond), byOne,
			})
		}
	}
	return table, nil
}

// measure runs each phase once. Without a failure, each job must run exactly once.
func (j *jobSystem) measure(ctx context.Context, programs bullmq.Programs, queue string, jobs int) error {
	// The limit ends a run in which BullMQ retries an error for ever.
	ctx, cancel := context.WithTimeout(ctx, time.Minute+time.Duration(jobs)*50*time.Millisecond)
	defer cancel()
	var ledger *bullmq.Ledger
	for _, phase := range phases {
		if phase.mode != bullmq.Work {
			ledger = bullmq.NewLedger(queue + "-" + string(phase.mode))
		}
		err := j.phases[phase.mode].Record(func() (runner.Sample, error) {
			took, err := programs.Run(ctx, bullmq.Load{Mode: phase.mode, Addrs: j.addrs, Jobs: jobs, Wait: j.server.wait}, ledger)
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
