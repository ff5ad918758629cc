package store

import (
	"errors"
	"runtime"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/fsm"
)

// pauses holds the state with which the applier pauses a slow shard, so that other shards can overtake it.
//
// One op may take seconds (C11), and a store may have a single applier for all its shards. A state machine therefore
// calls Pause every few milliseconds, even in the middle of an op. The applier then
//
//  1. commits and answers the jobs of other shards that the batch already holds,
//  2. puts the jobs that it has not begun back into its queue, and
//  3. executes the queued jobs that may overtake, in batches of their own.
//
// Invariants:
//
//   - The jobs of one shard keep their order, and no job begins while a job of the same shard is paused. So pauses
//     never change the results of a state machine.
//   - A paused state machine keeps its writes in its own buffer. They are not in the engine batch.
//   - A task whose replica is nil may affect any shard, so no job overtakes it. The exceptions are the frequent tasks
//     dropPin and reviewSplit (see takePassing).
//   - The shard that paused first cannot starve. Another shard may overtake only while it has called Pause less often
//     than the first shard.
//   - Jobs that wait for a paused shard take no room in the applier's queue, so they keep no other shard out of it.
type pauses struct {
	depth int // how many of the applier's work items are currently paused
	// counts measures how much of the applier's time each shard has used. The unit is one call of Pause, which a
	// state machine makes every few milliseconds during slow work. The applier resets the counts whenever it starts
	// new work with no shard paused.
	counts map[ident.ShardID]int
	// When the applier pauses a slow shard, it puts unstarted work back into its queue. It then sets "postponed", so
	// that runOnce reads the queue again.
	postponed bool
	// madeRoom is set if the current pause has taken jobs off the count of the applier's queue.
	madeRoom bool
	// inRealTime is true in a real store, and false in the simulator. Only if it is true may the applier sleep to
	// give other goroutines the CPU (see shareCore).
	inRealTime bool
	// since is the time of the first call of PauseIfDue after the last pause, or zero.
	since time.Time
	// sleptAt is when shareCore last slept.
	sleptAt time.Time
}

var errFaultInPause = errors.New("the store has failed during a pause")

// Pause interrupts a shard that takes long to apply its entries, and runs the queued work of other shards meanwhile.
// It implements fsm.Pauser.
func (a *applier) Pause() error {
	p := &a.progress[a.pauses.depth]
	a.pauses.counts[p.applying().shard]++
	a.pauses.since = time.Time{}
	a.step.Advance()
	a.pauses.shareCore()
	if a.pauses.depth == maxPaused {
		return nil
	}
	switch {
	case p.searching != nil:
		a.postpone(p.jobs)
		p.jobs = nil
	case a.isolate(p):
		for i := range p.jobs {
			a.leaveQueue(&p.jobs[i])
		}
	default:
		return errFaultInPause
	}
	passing := a.takePassing()
	if a.pauses.madeRoom {
		a.pauses.madeRoom = false
		a.worker.inbox.post(queueHasRoom{})
	}
	a.pauses.depth++
	a.execute(passing)
	a.pauses.depth--
	if a.store.faulted.Load() {
		return errFaultInPause
	}
	return nil
}

// PauseIfDue implements fsm.Pauser. In the simulator every call pauses, because work takes no time there.
func (a *applier) PauseIfDue() error {
	switch p := &a.pauses; {
	case !p.inRealTime:
	case p.since.IsZero():
		p.since = time.Now()
		return nil
	case time.Since(p.since) < pauseInterval:
		return nil
	}
	return a.Pause()
}

// search runs the part of a task that reads a replica's data. Other shards overtake it as they do a slow op.
func (a *applier) search(h *replicaHandle, read func(*fsm.Machine) error) error {
	p := &a.progress[a.pauses.depth]
	p.searching = h
	defer func() { p.searching = nil }()
	return h.machine.Search(a, read)
}

// shareCore keeps a slow op from monopolizing a store that has only one core. It sleeps briefly, so that other
// goroutines can receive and queue the writes of other shards.
//
// runtime.Gosched would not be enough, for two reasons:
//
//   - While any goroutine is runnable, Go polls the network only every 10 ms.
//   - The goroutines that handle a write call Gosched too. Each call would give the core back to the slow op for
//     several milliseconds.
//
// It sleeps at most once per pauseInterval of work. Pauses that follow counted bytes can be 0.1 ms apart, and the timer
// slack stretches a sleep to 4 ms. The op would then take 40 times as long as on a store that does not sleep.
func (p *pauses) shareCore() {
	if p.inRealTime && time.Since(p.sleptAt) >= pauseInterval && runtime.GOMAXPROCS(0) == 1 {
		time.Sleep(time.Millisecond) // One millisecond is the shortest sleep that Go offers in an otherwise idle process.
		p.sleptAt = time.Now()
	}
}

// isolate leaves only the current replica's work items in p. The applier can then pause that replica and serve other
// shards. Earlier items are already applied, so isolate commits them. Later items go back into the applier's queue.
// The result is false after an error that stops the store.
func (a *applier) isolate(p *progress) bool {
	first, end := p.runsOf(p.applying())
	if end < len(p.jobs) {
		a.postpone(p.jobs[end:])
		p.jobs, p.open = p.jobs[:end], end
	}
	return first == 0 || a.complete(p, first)
}

// leaveQueue stops counting a job that is paused, or waits for a paused one, against the size limit of the applier's
// queue. Such jobs could use up the limit, and the worker could then queue nothing for other shards. Raft still bounds
// the entries that each replica has handed out to be applied.
func (a *applier) leaveQueue(j *job) {
	if !j.uncounted && !j.isTask() {
		j.uncounted = true
		a.queued.Add(-int64(j.run.Bytes()))
		a.pauses.madeRoom = true
	}
}

// queueHasRoom is an event that tells the worker that the applier's queue can take more work. The applier sends it
// during a pause, without waiting for the slow work item to finish.
type queueHasRoom struct{}

func (queueHasRoom) handle(w *worker) { w.submitBacklog() }

// postpone puts work items back at the front of the applier's queue.
func (a *applier) postpone(jobs []job) {
	a.jobs.mu.Lock()
	defer a.jobs.mu.Unlock()
	a.jobs.items = slices.Insert(a.jobs.items, 0, jobs...)
	a.pauses.postponed = true
}

// While a slow shard is paused, some queued work items may pass it and run first. takePassing removes those items
// from the applier's queue, and returns them.
func (a *applier) takePassing() (passing []job) {
	a.jobs.mu.Lock()
	defer a.jobs.mu.Unlock()
	blocked := false
	a.jobs.items = slices.DeleteFunc(a.jobs.items, func(j job) bool {
		passes := false
		switch j.task.(type) {
		// Leave a reviewSplit task in the queue, and let later items overtake it. The task takes the next step of a
		// split. Running it late is harmless, because it looks up the split's current state first.
		case reviewSplit:
		// A dropPin task only releases a backup's snapshot, and uses no state machine. So it may run while a shard is
		// paused in the middle of applying an entry.
		case dropPin:
			passes = !blocked
		default:
			blocked = blocked || j.replica == nil
			passes = !blocked && a.mayPass(j.replica.shard) && !a.join.holdsBack(&j)
		}
		if passes {
			passing = append(passing, j)
		}
		return passes
	})
	for i := range a.jobs.items {
		a.leaveQueue(&a.jobs.items[i])
	}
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
