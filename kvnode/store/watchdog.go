package store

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
	diskGood = peerpb.DiskState_DISK_STATE_UNSPECIFIED
	diskSlow = peerpb.DiskState_DISK_STATE_SLOW
	diskHung = peerpb.DiskState_DISK_STATE_HUNG
)

// watchdog finds out that the store's disk is slow or hangs (R50).
//
// Raft cannot: a leader whose applier waits for the disk still sends heartbeats. So each loop that
// uses the disk marks its steps in a watchedStep, and the watchdog counts for how many checks it sees
// the same step. It counts checks and not time, so a process that was paused does not blame its disk.
// It has its own goroutine, takes no lock and writes no log, because any of these may wait for the disk.
// Work that cannot mark its steps is watched through the kernel (watchdog_background.go).
//
// It publishes two states:
//
//   - The verdict, on which this store acts (eligibility.go). It needs seconds of evidence.
//   - The warning, which heartbeats carry to the other stores. It needs far less, and lasts longer.
//
// A store leaves its shards only to stores whose warning is better than its own verdict. If all disks
// suffer alike, or all stores lack CPU, every warning begins before the first verdict and ends after
// the last, and no leader moves.
type watchdog struct {
	store *Store
	// stateSync is the step of the state syncer, which has no type of its own.
	stateSync watchedStep

	status atomic.Pointer[diskStatus]
	// outclassed is set while most of the other stores have better disks. Worker 0 writes it.
	outclassed atomic.Bool
	// retryDue asks the next check to call Config.RetryRequests.
	retryDue      atomic.Bool
	longestChecks atomic.Int64
	hangs         prometheus.Counter

	// Owned by the loop.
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

// watchedStep shows the watchdog whether a loop makes progress. It costs the loop no reading of a clock.
type watchedStep struct {
	// number is odd during a step, and differs for each step.
	number atomic.Uint64
	// ageChecks is how often the watchdog has found the present step again.
	ageChecks atomic.Int64
}

// begin starts a step, and so ends the one before.
func (s *watchedStep) begin() { s.number.Store((s.number.Load() + 2) | 1) }

// advance shows progress within a step, if there is one.
func (s *watchedStep) advance() {
	if s != nil {
		s.number.Add(2)
	}
}

func (s *watchedStep) end() { s.number.Store(s.number.Load() &^ 1) }

func (s *watchedStep) hangs() bool { return s.ageChecks.Load() >= hungChecks }

// stepKind says what a step that is merely slow proves. Steps of all kinds can hang.
type stepKind int

const (
	// mixedStep also computes, so it proves nothing.
	mixedStep stepKind = iota
	// readStep computes too, and usually runs only on leaders.
	readStep
	// backgroundWrite delays no client, and is enough for a warning.
	backgroundWrite
	// foregroundWrite delays clients, and can lead to a verdict.
	foregroundWrite
	stepKinds
)

type watchedLoop struct {
	step  *watchedStep
	kind  stepKind
	doing string
	seen  uint64 // the step's number at the last check
}

// newWatchdog needs all other loops of the store.
func newWatchdog(s *Store) *watchdog {
	d := &watchdog{store: s, background: backgroundWatch{detector: stuckio.New(s.config.WatchedDirs...)}}
	d.status.Store(&diskStatus{})
	for _, w := range s.workers {
		d.watch(&w.applier.committing.step, foregroundWrite, "a write to its database")
		d.watch(&w.logSyncer.syncing.step, foregroundWrite, "a sync of its Raft log")
		d.watch(&w.applier.step, mixedStep, "applying entries")
		d.watch(&w.turn, mixedStep, "writing its Raft log")
	}
	for i := range s.readers.steps {
		d.watch(&s.readers.steps[i], readStep, "a read")
	}
	for i := range s.LocalReads.slots {
		d.watch(&s.LocalReads.slots[i].step, readStep, "a read")
	}
	d.watch(&s.responseSyncer.syncing.step, foregroundWrite, "a sync that responses wait for")
	d.watch(&d.stateSync, backgroundWrite, "a sync of its database")
	d.watch(&s.recorder.step, backgroundWrite, "recording a vote or a log file")
	d.watch(&s.spiller.step, mixedStep, "spilling entries")
	d.register(promauto.With(s.config.Metrics))
	return d
}

func (d *watchdog) watch(step *watchedStep, kind stepKind, doing string) {
	d.loops = append(d.loops, watchedLoop{step: step, kind: kind, doing: doing})
}

func (d *watchdog) register(f promauto.Factory) {
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "miruvor_store_disk_wait_seconds", Help: "Age of the oldest write, sync or read in progress, in steps of 50 ms.",
	}, func() float64 { return float64(d.longestChecks.Load()) * watchdogInterval.Seconds() })
	d.hangs = f.NewCounter(prometheus.CounterOpts{
		Name: "miruvor_store_disk_hangs_total", Help: "Times that the disk began to hang: a write, sync or read took 2.5 s.",
	})
}

func (d *watchdog) run(ctx context.Context) {
	t := time.NewTimer(watchdogInterval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			d.check()
			t.Reset(watchdogInterval)
		}
	}
}

// check is one turn of the loop.
func (d *watchdog) check() {
	before := d.status.Load()
	next := *before
	var ages [stepKinds]int64
	longest, doing := d.background.sample()
	if longest >= hungChecks {
		next.doing = doing
	}
	ages[mixedStep] = longest
	for i := range d.loops {
		l := &d.loops[i]
		age := l.sample()
		if age >= hungChecks && age > longest {
			next.doing = l.doing
		}
		longest = max(longest, age)
		kind := d.kindOf(l)
		ages[kind] = max(ages[kind], age)
	}
	d.longestChecks.Store(longest)
	d.evidence.add(ages)
	next.verdict, next.warning = d.evidence.verdict.state(), d.evidence.warning.state()
	if next != *before {
		d.status.Store(new(next))
	}
	if next.verdict == diskHung && before.verdict != diskHung {
		d.hangs.Inc()
	}
	d.retryCaughtRequests()
}

// kindOf discounts the syncs for responses under SyncNever. Only leaders sync then, so every follower
// would look better.
func (d *watchdog) kindOf(l *watchedLoop) stepKind {
	if l.step == &d.store.responseSyncer.syncing.step && d.store.Durability.rules.Load().sync == SyncNever {
		return backgroundWrite
	}
	return l.kind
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

// retryCaughtRequests follows the moment from which the store refuses new requests. A worker that
// hangs cannot ask for it.
func (d *watchdog) retryCaughtRequests() {
	due := d.retryDue.Swap(false)
	for _, w := range d.store.workers {
		due = due || w.turn.ageChecks.Load() == hungChecks
	}
	if due {
		d.store.config.RetryRequests()
	}
}

func (d *watchdog) verdict() peerpb.DiskState { return d.status.Load().verdict }

// workerIsBlocked reports whether some groups have been without their replica here for a second.
func (d *watchdog) workerIsBlocked() bool {
	for _, w := range d.store.workers {
		if w.turn.ageChecks.Load() >= hungWarningChecks {
			return true
		}
	}
	return false
}

// DiskProblem says that the disk hangs or is slow, or is nil. It never waits.
func (s *Store) DiskProblem() *pdpb.StoreProblem {
	const todo = "check its disk (dmesg, iostat); the store recovers by itself when the disk does, or else replace it"
	status := s.watchdog.status.Load()
	switch {
	case status.verdict == diskHung:
		return &pdpb.StoreProblem{
			Kind: pdpb.ProblemDiskHung, Todo: todo,
			What: fmt.Sprintf("its disk hangs: %s has taken more than %v, so it leads only what no other store can", status.doing, hungChecks*watchdogInterval),
		}
	case status.verdict == diskSlow && s.watchdog.outclassed.Load():
		return &pdpb.StoreProblem{
			Kind: pdpb.ProblemDiskSlow, Todo: todo,
			What: fmt.Sprintf("its disk has been far slower than those of the other stores in the last %v, so it avoids leading", slowVerdictLasts*watchdogInterval),
		}
	case status.verdict == diskSlow: // transactions can time out, so the cluster must not look healthy
		return &pdpb.StoreProblem{
			Kind: pdpb.ProblemWritesSlow, Todo: "check the disks of all stores (iostat), write less, or add a store",
			What: fmt.Sprintf("its disk has been slow in the last %v, and too few stores have a better one to take over", slowVerdictLasts*watchdogInterval),
		}
	}
	return nil
}
