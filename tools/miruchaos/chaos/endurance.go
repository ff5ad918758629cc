package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/miruload/load"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// endurance is one run of the endurance test.
//
// The test fills three stores with data. It then runs phases, such as a split and a restart, under a constant load
// (endurance_phases.go). The load generator miruload records its writes, and checks every read against them. Queues
// and expiring keys add more load. After the last phase, every value of every replica is checked against the recorded
// writes. Finally the cluster is deleted, and its continuous backup is restored and checked in the same way.
//
// A run is expensive, so it continues after a failure if it can, and always writes its report. One goroutine owns
// this struct. Other goroutines may use the field "monitor", and may print progress through "report".
type endurance struct {
	scale       enduranceScale
	stepTimeout time.Duration
	report      *enduranceReport
	monitor     *monitor

	cluster   *cluster
	pd        *pdclient.Client
	logRoot   string // the directory of the Raft logs, on a tmpfs
	backupDir string
	backup    *process // the process of `miructl backup follow`; nil until it is started
	// markers is a counter for naming marker keys, which the test writes to see whether replicas have caught up.
	markers int

	kv        target.KV
	load      *load.Load
	filled    atomic.Int64 // the number of keys written so far
	loadBegan time.Time
	wrong     int64 // the number of wrong values reported so far
	queues    *pacedQueues
}

// RunEndurance runs a long test on stores that hold a lot of data. It returns an error of type Found for wrong data,
// a repair that does not finish, or a resource leak. Any other error means that the test could not run.
func RunEndurance(ctx context.Context, c EnduranceConfig) error {
	disk, err := diskspace.Of(os.TempDir())
	if err != nil {
		return err
	}
	scale := c.scale()
	if err := scale.fit(disk, c.Out); err != nil {
		return err
	}
	if err := os.MkdirAll(c.ReportDir, 0o755); err != nil {
		return err
	}
	e := newEndurance(c, scale)
	defer e.close()
	if err := e.open(ctx, c); err != nil {
		return err
	}
	err = e.run(ctx)
	return errors.Join(err, e.report.write(scale, e.monitor.charts(), err))
}

func newEndurance(c EnduranceConfig, scale enduranceScale) *endurance {
	began := time.Now()
	return &endurance{
		scale: scale, stepTimeout: scale.stepTimeout(), monitor: newMonitor(began),
		report: &enduranceReport{out: c.Out, dir: c.ReportDir, began: began},
	}
}

// open starts the cluster, and connects the workloads' clients to it. The caller must call close even if open fails.
func (e *endurance) open(ctx context.Context, c EnduranceConfig) (err error) {
	if e.backupDir, err = os.MkdirTemp("", "miruchaos-backup-"); err != nil {
		return err
	}
	if e.logRoot, err = os.MkdirTemp("/dev/shm", "miruchaos-"); err != nil {
		return err
	}
	err = e.startCluster(ctx, Config{
		BinDir: c.BinDir, Stores: replicas, Shards: cmp.Or(e.scale.shards, enduranceShards), RaftLog: "memory", WALSync: "always", Out: c.Out,
		storeFlags: e.scale.storeFlags, logRoot: e.logRoot, loopBytes: e.scale.loopBytes,
	})
	if err != nil {
		return err
	}
	for _, p := range e.cluster.all() {
		e.monitor.watch(p)
	}
	e.queues = newPacedQueues(e.cluster.router.entry.Redis)
	if e.kv, err = target.Open(ctx, "miruvor", target.Options{Endpoints: []string{e.cluster.router.addr}}); err != nil {
		return err
	}
	e.load, err = load.New(load.Config{
		Connections: []target.KV{e.kv}, Mix: "read=1,update=1", Distribution: "uniform", Rate: 2 * endurancePutRate, Verify: true,
		Keys: e.scale.keys, OrderedKeys: true, ValueBytes: enduranceValueBytes,
		Warmup: -1, Interval: e.scale.sampleEvery, Timeout: slowCallTimeout,
		Duration: 24 * time.Hour, // never reached: the load is stopped after each phase
		Filled:   func(keys int) { e.filled.Add(int64(keys)) },
	})
	return err
}

func (e *endurance) startCluster(ctx context.Context, config Config) (err error) {
	if e.cluster, err = start(ctx, config); err != nil {
		return err
	}
	e.pd = e.cluster.placement()
	return launch.Await(ctx, startTakes, func(ctx context.Context) error {
		return e.pd.Placement().SetConfig(ctx, "placement.disk-stop", fmt.Sprint(enduranceDiskStop))
	})
}

// stopCluster deletes the cluster, and keeps its logs and its backup.
func (e *endurance) stopCluster() {
	if e.kv != nil {
		_ = e.kv.Close()
	}
	if e.pd != nil {
		_ = e.pd.Close()
	}
	if e.backup != nil {
		_ = e.backup.powerOff() // powerOff fails only for a FUSE disk, and this process has none
	}
	if e.cluster != nil {
		e.report.saveLogs(e.cluster.dir)
		e.cluster.stop()
	}
	e.kv, e.pd, e.backup, e.cluster = nil, nil, nil, nil
}

func (e *endurance) close() {
	e.stopCluster()
	_ = os.RemoveAll(e.logRoot)
	_ = os.RemoveAll(e.backupDir)
}

func (e *endurance) run(ctx context.Context) error {
	stopMonitor := every(ctx, e.scale.sampleEvery, e.monitor.sample)
	defer stopMonitor()
	stopProgress := every(ctx, 30*time.Second, func(context.Context) { e.report.progress(e.monitor.summary()) })
	defer stopProgress()

	if err := e.step(ctx, "fill", e.fill); err != nil {
		return err
	}
	failures := []error{e.runPhases(ctx)}
	if ctx.Err() != nil || e.cluster.running() != nil {
		return cmp.Or(failures[0], ctx.Err(), e.cluster.running())
	}
	failures = append(failures, e.step(ctx, "check the replicas", e.checkData))
	if err := e.step(ctx, "end the backup", e.replaceCluster); err != nil {
		return errors.Join(append(failures, err)...)
	}
	if err := e.step(ctx, "restore", e.restore); err != nil {
		return errors.Join(append(failures, err)...)
	}
	failures = append(failures, e.step(ctx, "check the restore", e.checkData))
	return errors.Join(failures...)
}

func (e *endurance) fill(ctx context.Context) error {
	stop := every(ctx, time.Second, func(context.Context) {
		e.report.setStatus(fmt.Sprintf("%d of %d keys are written", e.filled.Load(), e.scale.keys))
	})
	filling, cancel := context.WithTimeout(ctx, 2*e.stepTimeout)
	err := e.load.Fill(filling)
	cancel()
	stop()
	if err != nil {
		return errors.Join(err, e.cluster.running())
	}
	if err := e.expect(ctx, "the queues cannot be created", e.queues.create); err != nil {
		return err
	}
	return e.awaitRepair(ctx)
}

// step runs one step of the test, and records its duration and result in the report.
func (e *endurance) step(ctx context.Context, name string, do func(context.Context) error) error {
	e.report.begin(name)
	err := do(ctx)
	e.report.end(err)
	return in(fmt.Sprintf("the step %q", name), err)
}

// pollPause is the pause between two checks of an awaited condition. Without it, polling for minutes would take CPU
// time away from the cluster.
const pollPause = 250 * time.Millisecond

// expect calls holds() repeatedly until it returns nil. The timeout grows with the size of the test's data. After a
// timeout, expect reports a violated guarantee, with a message that starts with the text in "broken".
func (e *endurance) expect(ctx context.Context, broken string, holds func(context.Context) error) error {
	defer e.report.setStatus("")
	err := launch.Await(ctx, e.stepTimeout, func(ctx context.Context) error {
		if err := e.cluster.running(); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, slowCallTimeout)
		defer cancel()
		err := holds(ctx)
		if err != nil {
			e.report.setStatus(err.Error())
			time.Sleep(pollPause) // between two polls
		}
		return err
	})
	if err != nil && ctx.Err() == nil {
		return Found{fmt.Sprintf("%s: %v", broken, err)}
	}
	return err
}

// every runs a function periodically in a goroutine of its own. The returned function ends the repetition, and waits
// for a running call to finish.
func every(ctx context.Context, interval time.Duration, do func(context.Context)) (stop func()) {
	running, cancel := context.WithCancel(ctx)
	var done sync.WaitGroup
	done.Go(func() {
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		for running.Err() == nil {
			select {
			case <-ticker.C:
				limited, cancel := context.WithTimeout(ctx, slowCallTimeout)
				do(limited)
				cancel()
			case <-running.Done():
			}
		}
	})
	return func() {
		cancel()
		done.Wait()
	}
}
