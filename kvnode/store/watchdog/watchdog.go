package watchdog

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/miruvor/miruvor/internal/disk/stuckio"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/proto/peerpb"
)

// The states of a disk, from the best to the worst.
const (
	Good = peerpb.DiskState_DISK_STATE_UNSPECIFIED
	Slow = peerpb.DiskState_DISK_STATE_SLOW
	Hung = peerpb.DiskState_DISK_STATE_HUNG
)

// Config describes the store.
type Config struct {
	// Dirs hold the files whose stuck system calls count against the disk.
	Dirs []string
	// RetryRequests makes the routers send their open requests again. It runs on the watchdog's goroutine.
	RetryRequests func()
	Metrics       prometheus.Registerer
}

// Watchdog judges one store's disk. Register all steps, and then call Run or Check on one goroutine.
// Any goroutine may call the other methods.
type Watchdog struct {
	retryRequests func()
	workers       []*Step

	status atomic.Pointer[diskStatus]
	// outclassed is set while most of the other stores have better disks.
	outclassed atomic.Bool
	// retryDue asks the next check to call Config.RetryRequests.
	retryDue      atomic.Bool
	longestChecks atomic.Int64
	hangs         prometheus.Counter

	// The watchdog's goroutine owns the fields below.
	loops      []watchedLoop
	background backgroundWatch
	evidence   diskEvidence
}

// diskStatus is the result of a check; immutable.
type diskStatus struct {
	verdict, warning peerpb.DiskState
	// doing names the step that last hung.
	doing string
}

type watchedLoop struct {
	step  *Step
	kind  func() Kind
	doing string
	seen  uint64 // the step's number at the last check
}

// New returns a watchdog without steps, and registers its metrics.
func New(c Config) *Watchdog {
	d := &Watchdog{retryRequests: c.RetryRequests, background: backgroundWatch{detector: stuckio.New(c.Dirs...)}}
	d.status.Store(&diskStatus{})
	d.register(promauto.With(c.Metrics))
	return d
}

// Watch registers the step of a loop. The argument doing names the loop's work in a health problem, for example "a
// read".
func (d *Watchdog) Watch(step *Step, kind Kind, doing string) {
	d.WatchVarying(step, func() Kind { return kind }, doing)
}

// WatchVarying is like Watch, for a step whose kind can change. Each check calls the given function, which must not
// block.
func (d *Watchdog) WatchVarying(step *Step, kind func() Kind, doing string) {
	d.loops = append(d.loops, watchedLoop{step: step, kind: kind, doing: doing})
}

// WatchWorker is Watch for a loop that runs Raft. When such a step begins to hang, the watchdog calls
// Config.RetryRequests, because the loop can neither answer its requests nor call RequestRetry.
func (d *Watchdog) WatchWorker(step *Step, doing string) {
	d.Watch(step, Mixed, doing)
	d.workers = append(d.workers, step)
}

func (d *Watchdog) register(f promauto.Factory) {
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "miruvor_store_disk_wait_seconds", Help: "Age of the oldest write, sync or read in progress, in steps of 50 ms.",
	}, func() float64 { return float64(d.longestChecks.Load()) * interval.Seconds() })
	d.hangs = f.NewCounter(prometheus.CounterOpts{
		Name: "miruvor_store_disk_hangs_total", Help: "Times that the disk began to hang: a write, sync or read took 2.5 s.",
	})
}

// Run calls Check at intervals until ctx ends.
func (d *Watchdog) Run(ctx context.Context) {
	t := time.NewTimer(interval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			d.Check()
			t.Reset(interval)
		}
	}
}

// Check samples all steps once, and updates the results of Verdict and Warning.
func (d *Watchdog) Check() {
	before := d.status.Load()
	next := *before
	var ages [kinds]int64
	longest, doing := d.background.sample()
	if longest >= hungChecks {
		next.doing = doing
	}
	ages[Mixed] = longest
	for i := range d.loops {
		l := &d.loops[i]
		age := l.sample()
		if age >= hungChecks && age > longest {
			next.doing = l.doing
		}
		longest = max(longest, age)
		kind := l.kind()
		ages[kind] = max(ages[kind], age)
	}
	d.longestChecks.Store(longest)
	d.evidence.add(ages)
	next.verdict, next.warning = d.evidence.verdict.state(), d.evidence.warning.state()
	if next != *before {
		d.status.Store(new(next))
	}
	if next.verdict == Hung && before.verdict != Hung {
		d.hangs.Inc()
	}
	d.retryCaughtRequests()
}

// sample returns the age of the loop's step, in checks.
func (l *watchedLoop) sample() int64 {
	number := l.step.number.Load()
	if number&1 == 1 && number == l.seen {
		return l.step.ageChecks.Add(1)
	}
	l.seen = number
	l.step.ageChecks.Store(0)
	return 0
}

// retryCaughtRequests has the routers repeat their open requests, once the store has begun to refuse new ones.
func (d *Watchdog) retryCaughtRequests() {
	due := d.retryDue.Swap(false)
	for _, step := range d.workers {
		due = due || step.ageChecks.Load() == hungChecks
	}
	if due {
		d.retryRequests()
	}
}

// RequestRetry makes the next check call Config.RetryRequests.
func (d *Watchdog) RequestRetry() { d.retryDue.Store(true) }

// SetOutclassed records whether most stores have better disks than this store. That determines which kind of problem
// the method Problem reports for a slow disk.
func (d *Watchdog) SetOutclassed(outclassed bool) { d.outclassed.Store(outclassed) }

// Warning is the state of the disk that the store announces to the others.
func (d *Watchdog) Warning() peerpb.DiskState { return d.status.Load().warning }

// Verdict is the state of the disk on which the store itself acts.
func (d *Watchdog) Verdict() peerpb.DiskState { return d.status.Load().verdict }

// WorkerIsBlocked reports whether a step that was registered with WatchWorker has lasted for a second.
func (d *Watchdog) WorkerIsBlocked() bool {
	for _, step := range d.workers {
		if step.ageChecks.Load() >= hungWarningChecks {
			return true
		}
	}
	return false
}

// Problem returns a health problem if the disk hangs or is slow, and otherwise nil. It never blocks.
func (d *Watchdog) Problem() *pdpb.StoreProblem {
	const todo = "check its disk (dmesg, iostat); the store recovers by itself when the disk does, or else replace it"
	status := d.status.Load()
	switch {
	case status.verdict == Hung:
		return &pdpb.StoreProblem{
			Kind: pdpb.ProblemDiskHung, Todo: todo,
			What: fmt.Sprintf("its disk hangs: %s has taken more than %v, so it leads only what no other store can", status.doing, hungChecks*interval),
		}
	case status.verdict == Slow && d.outclassed.Load():
		return &pdpb.StoreProblem{
			Kind: pdpb.ProblemDiskSlow, Todo: todo,
			What: fmt.Sprintf("its disk has been far slower than those of the other stores in the last %v, so it avoids leading", slowVerdictLasts*interval),
		}
	case status.verdict == Slow: // transactions can time out, so the cluster must not look healthy
		return &pdpb.StoreProblem{
			Kind: pdpb.ProblemWritesSlow, Todo: "check the disks of all stores (iostat), write less, or add a store",
			What: fmt.Sprintf("its disk has been slow in the last %v, and too few stores have a better one to take over", slowVerdictLasts*interval),
		}
	}
	return nil
}
