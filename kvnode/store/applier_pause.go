package store

import (
	"errors"
	"runtime"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
)

// pauses lets the jobs of other shards overtake, or pass, a run that takes long to apply.
//
// One op may take seconds (C11), and a store may have a single applier for all its shards. So a machine
// calls Pause every few milliseconds, even in the middle of an op, and the applier then
//
//  1. commits and answers the runs of other shards that the batch already holds,
//  2. returns the jobs that it has not begun to its mailbox, and
//  3. executes those in the mailbox that may pass, in batches of their own.
//
// Invariants:
//
//   - The jobs of one shard keep their order, and none begins while a run of that shard is paused. A
//     machine thus applies the same entries with the same results, wherever it pauses.
//   - The batch holds nothing of a paused machine, whose writes are still in its overlay.
//   - No job passes a task without a replica, which may concern any shard. The two that come all the
//     time are exempt: those of a backup's pins, and of a split (takePassing).
//   - A shard passes only while it has worked less than the run that paused first, so that run ends.
type pauses struct {
	depth int // the runs that are paused
	// counts are the pauses of each shard since the outermost batch began.
	counts map[ident.ShardID]int
	// postponed says that jobs of this turn have returned to the mailbox.
	postponed bool
	// inRealTime is false under a StepDriver.
	inRealTime bool
}

var errFaultInPause = errors.New("the store has failed during a pause")

// Pause implements fsm.Pauser.
func (a *applier) Pause() error {
	p := &a.progress[a.pauses.depth]
	a.pauses.counts[p.applying().shard]++
	a.step.Advance()
	a.pauses.shareCore()
	if a.pauses.depth == maxPaused {
		return nil
	}
	if !a.isolate(p) {
		return errFaultInPause
	}
	a.leaveQueue(&p.jobs[len(p.states)])
	passing := a.takePassing()
	a.pauses.depth++
	a.execute(passing)
	a.pauses.depth--
	if a.store.faulted.Load() {
		return errFaultInPause
	}
	return nil
}

// shareCore lets the other goroutines of a store with one core deliver what may pass. Yielding is not
// enough: while a goroutine is runnable, Go polls the network only every 10 ms, and each goroutine on the
// path of a write that yields in turn would wait for the next pause.
func (p *pauses) shareCore() {
	if p.inRealTime && runtime.GOMAXPROCS(0) == 1 {
		time.Sleep(time.Millisecond) // an idle Go process cannot sleep for less
	}
}

// isolate leaves in p only those runs of the batch that belong to the replica which is applying. It
// returns false after a fault.
func (a *applier) isolate(p *progress) bool {
	first, end := p.runsOf(p.applying())
	if end < len(p.jobs) {
		a.postpone(p.jobs[end:])
		p.jobs, p.open = p.jobs[:end], end
	}
	return first == 0 || a.complete(p, first)
}

// leaveQueue stops counting a paused run that is larger than a batch. It could fill the queue alone, and the
// worker would then hold back the jobs that may pass it.
func (a *applier) leaveQueue(j *job) {
	if bytes := j.run.Bytes(); bytes > a.batchBytes && !j.uncounted {
		j.uncounted = true
		a.queued.Add(-int64(bytes))
		a.worker.inbox.post(queueHasRoom{})
	}
}

// queueHasRoom lets the worker submit its backlog before a run has ended.
type queueHasRoom struct{}

func (queueHasRoom) handle(w *worker) { w.submitBacklog() }

// postpone puts jobs before all others in the mailbox.
func (a *applier) postpone(jobs []job) {
	a.jobs.mu.Lock()
	defer a.jobs.mu.Unlock()
	a.jobs.items = slices.Insert(a.jobs.items, 0, jobs...)
	a.pauses.postponed = true
}

// takePassing removes the jobs that may pass from the mailbox, and returns them.
func (a *applier) takePassing() (passing []job) {
	a.jobs.mu.Lock()
	defer a.jobs.mu.Unlock()
	blocked := false
	a.jobs.items = slices.DeleteFunc(a.jobs.items, func(j job) bool {
		passes := false
		switch j.task.(type) {
		case reviewSplit: // it carries no state, so it may as well have been posted later
		case dropPin: // it uses no machine
			passes = !blocked
		default:
			blocked = blocked || j.replica == nil
			passes = !blocked && a.mayPass(j.replica.shard)
		}
		if passes {
			passing = append(passing, j)
		}
		return passes
	})
	return passing
}

func (a *applier) mayPass(id ident.ShardID) bool {
	for i := range a.pauses.depth + 1 {
		if a.progress[i].applying().shard == id {
			return false
		}
	}
	return a.pauses.counts[id] < a.pauses.counts[a.progress[0].applying().shard]
}
