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

// Config is what a Watchdog needs from its store.
type Config struct {
	// Dirs are the directories to watch. A stuck system call on a file in them is a sign that the disk hangs.
	Dirs []string
	// OwnsProcess says that the process has no other store, and that its disk is a real one. Only then do its threads show
	// whether slow work waits for the disk. Otherwise the disk gets the blame for every delay.
	OwnsProcess bool
	// RetryRequests is called when the disk hangs. It makes the routers resend their unanswered requests, which would
	// otherwise wait here until their deadlines. It runs on the watchdog's goroutine.
	RetryRequests func()
	Metrics       prometheus.Registerer
}

// Watchdog detects that a store's disk is slow or hangs. Register all loops with the Watch methods, and then call Run
// or Check on one goroutine. Any goroutine may call the other methods.
type Watchdog struct {
	retryRequests func()
	workers       []*Step

	status atomic.Pointer[diskStatus]
	// outclassed is true while most other stores report a healthier disk than this store has. The health report then
	// blames slow writes on this disk alone.
	outclassed atomic.Bool
	// Requests may be stuck behind a hung disk, so routers must resend them to another leader. retryDue tells the
	// watchdog to trigger that at its next check.
	retryDue      atomic.Bool
	longestChecks atomic.Int64
	hangs         prometheus.Counter

	// The watchdog's goroutine owns the fields below.
	loops      []watchedLoop
	background backgroundWatch
	cpu        cpuWatch
	evidence   diskEvidence
}

// diskStatus is the state of the disk as one watchdog check has found it. It is immutable.
type diskStatus struct {
	verdict, warning peerpb.DiskState
	// doing describes the work that last hung, for example "a read".
	doing string
}

type watchedLoop struct {
	step  *Step
	kind  func() Kind
	doing string
	seen  uint64 // step.number at the last check; a change shows progress
	// onlySyncs marks a loop that uses no CPU to speak of, so that the disk is to blame for all its delays.
	onlySyncs bool
}

// New returns a watchdog that watches no loop yet, and registers its metrics.
func New(c Config) *Watchdog {
	d := &Watchdog{retryRequests: c.RetryRequests, background: backgroundWatch{detector: stuckio.New(c.Dirs...)}}
	d.cpu.enabled = c.OwnsProcess
	d.status.Store(&diskStatus{})
	d.register(promauto.With(c.Metrics))
	return d
}

// Watch makes the watchdog monitor a loop, which reports its progress through the given Step. The last argument names
// the loop's work in health messages, for example "a read".
func (d *Watchdog) Watch(step *Step, kind Kind, doing string) {
	d.loops = append(d.loops, watchedLoop{step: step, kind: func() Kind { return kind }, doing: doing})
}

// WatchSyncs is like Watch, for a loop whose steps are syncs. Each check gets the current Kind from the given function,
// which must not block.
func (d *Watchdog) WatchSyncs(step *Step, kind func() Kind, doing string) {
	d.loops = append(d.loops, watchedLoop{step: step, kind: kind, doing: doing, onlySyncs: true})
}

// WatchWorker makes the watchdog monitor a worker's Raft loop. A worker that hangs cannot answer its pending
// requests. In that case the watchdog calls Config.RetryRequests, which makes the routers resend them.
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

// Check looks once at the progress of all watched loops, and updates the results of Verdict and Warning.
func (d *Watchdog) Check() {
	before := d.status.Load()
	next := *before
	var ages [kinds]int64
	longest, doing := d.background.sample()
	if longest >= hungChecks {
		next.doing = doing
	}
	ages[Mixed] = longest
	d.cpu.beginCheck()
	for i := range d.loops {
		l := &d.loops[i]
		age := l.sample(&d.cpu)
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

// sample is called at each watchdog check. It returns for how many checks the loop's current piece of work may have waited
// for the disk. That is zero for an idle loop.
func (l *watchedLoop) sample(cpu *cpuWatch) int64 {
	if number := l.step.number.Load(); number&1 == 0 || number != l.seen {
		l.seen = number
		l.step.ageChecks.Store(0)
		l.step.diskChecks.Store(0)
		return 0
	}
	l.step.ageChecks.Add(1)
	if !l.onlySyncs && cpu.isToBlame() {
		l.step.diskChecks.Store(0)
		return 0
	}
	return l.step.diskChecks.Add(1)
}

// retryCaughtRequests makes the routers resend requests that are stuck behind a hung disk. It does so if a worker has
// just hung, or if RequestRetry was called. The store refuses new requests while its disk hangs, so the resent
// requests cannot get stuck here again.
func (d *Watchdog) retryCaughtRequests() {
	due := d.retryDue.Swap(false)
	for _, step := range d.workers {
		due = due || step.diskChecks.Load() == hungChecks
	}
	if due {
		d.retryRequests()
	}
}

// RequestRetry makes the routers resend their unanswered requests, which may be stuck behind this store's disk. It
// only sets a flag. The watchdog calls Config.RetryRequests at its next check.
func (d *Watchdog) RequestRetry() { d.retryDue.Store(true) }

// SetOutclassed records whether most stores have better disks than this store. If so, Watchdog.Problem blames slow
// writes on this store's disk. Otherwise it advises checking the disks of all stores.
func (d *Watchdog) SetOutclassed(outclassed bool) { d.outclassed.Store(outclassed) }

// Warning is the state of the disk that the store announces to the others.
func (d *Watchdog) Warning() peerpb.DiskState { return d.status.Load().warning }

// Verdict returns whether the disk is good, slow or hung. The store bases its own decisions on this result, whereas
// other stores are told the result of Warning.
func (d *Watchdog) Verdict() peerpb.DiskState { return d.status.Load().verdict }

// WorkerIsBlocked reports whether a loop that runs Raft has made no progress for a second.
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
	// Report a problem even if the other stores' disks are no better, because slow disks can make transactions time
	// out.
	case status.verdict == Slow:
		return &pdpb.StoreProblem{
			Kind: pdpb.ProblemWritesSlow, Todo: "check the disks of all stores (iostat), write less, or add a store",
			What: fmt.Sprintf("its disk has been slow in the last %v, and too few stores have a better one to take over", slowVerdictLasts*interval),
		}
	}
	return nil
}
