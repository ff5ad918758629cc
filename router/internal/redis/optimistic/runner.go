// Package optimistic runs functions over any keys as transactions (T8, X17).
//
// A function reads from the shards (fetch.go) and writes to memory (tx.go), through the shards' own
// evaluator (records.go). One Txn then compares the versions that were read and stores what
// each function has changed (changes.go, commit.go). After a conflict the function runs again.
// A function acts at one moment, both in what it reads (validate.go) and in its TTLs (clock.go).
//
// Of a collection it holds the head and the nodes that its ops have needed (collection_nodes.go), and
// the commit repeats the ops that changed it (collection_ops.go).
//
// In a namespace of one shard it reads little: it starts from what earlier rounds have left (guess.go, cache.go).
// A function that uses many keys there reads and compares them as ranges (pages.go, wide.go).
//
// A user's functions that declare a common hash wait in one queue (queues.go), so they do not
// conflict. All that wait run in order and share one read and one commit (round.go): the hotter a
// key, the less a call costs. Rounds that conflict alternate, and plain writes yield (claim.go, claims.go).
//
// The Runner owns the queues. Each non-empty queue has a goroutine, which owns its round and Tx.
// The package knows no rights: a function checks those of its caller itself.
//
//	to change                                  edit
//	any limit or time                          limits.go
//	how jobs are admitted and queued           runner.go, users.go, queues.go
//	what a job is charged; costly jobs         charge.go
//	how long runs share the CPU                pace.go, cpu.go
//	how long conflicts are retried             Config.RetryTime, set in router/internal/redis/resp/server.go
//	the errors for too many keys or bytes      size.go
//	when a contested job lets others pass      starve.go
//	deadlines; shards without a leader         deadline.go, aside.go
//	when a slow function gives way             round.go, suspend.go
//	when undeclared keys are read in advance   predict.go, trial.go
//	which records are guessed and cached       guess_scores.go, cache_fill.go
//	what happens below level.Transactions      confine.go
package optimistic

import (
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/partition"
)

// Config connects a Runner to the cluster. All fields without a default are required.
type Config struct {
	// Start sends a request of one hash and calls respond exactly once.
	Start func(r *kvpb.Request, o transact.Options, respond func(*kvpb.Response))
	// StartTxn is Start for a Txn over any keys.
	StartTxn func(r *kvpb.Request, o transact.Options, respond func(transact.Result))
	// ShardOf returns the shard that holds a key now.
	ShardOf func(key []byte) ident.ShardID
	// Announce calls Accept on every router that it can reach, this one too, and waits for them.
	Announce func(Claim)
	// Budget is charged for the values that transactions hold.
	Budget *budget.Budget
	// CacheBytes bounds the records that are kept between rounds. Zero turns guesses off.
	CacheBytes int
	// RetryTime bounds the retries after conflicts.
	RetryTime time.Duration
	// WideAfterKeys is for tests: a job with so many keys is wide. Default MaxKeys.
	WideAfterKeys int
}

// Runner runs jobs. It is safe for concurrent use.
type Runner struct {
	Commits, Conflicts atomic.Int64
	// Predictions counts the predictions that found IDs, and Trials the trials that found something to read.
	Predictions, Trials atomic.Int64

	config  Config
	jobs    atomic.Int64
	running chan struct{} // semaphore
	idle    chan queueID  // hands a new queue to a waiting goroutine
	claims  claims
	cpu     cpu
	cache   cache

	confinedUntil atomic.Pointer[time.Time] // see confine.go
	copiesUntil   atomic.Pointer[time.Time] // see copyInstead

	mu       sync.Mutex
	users    map[string]*user
	assigned assignments
	queues   map[queueID][]*Job // has an entry while the queue has a goroutine
	aside    map[line][]*Job    // see aside.go
	serial   uint64             // of the last job
}

// New returns a Runner. Its goroutines end soon after the last job.
func New(c Config) *Runner {
	c.WideAfterKeys = cmp.Or(c.WideAfterKeys, MaxKeys)
	r := &Runner{
		config: c, running: make(chan struct{}, maxRunning),
		idle: make(chan queueID), queues: map[queueID][]*Job{}, aside: map[line][]*Job{}, users: map[string]*user{},
		assigned: assignments{seed: maphash.MakeSeed(), byUser: map[userHash]assignment{}},
		cache:    cache{maxBytes: c.CacheBytes, seed: maphash.MakeSeed()},
		claims:   claims{byID: map[string]*heldClaim{}, byHash: map[partition.Hash][]*heldClaim{}},
	}
	r.cpu.setCores(runtime.GOMAXPROCS(0))
	return r
}

// Jobs counts the jobs that wait or run. A job with keys is counted and queued in one step.
func (r *Runner) Jobs() int64 { return r.jobs.Load() }

// Queued reports whether a job of the user with these keys would join a queue that has jobs, or
// wait for a claim.
func (r *Runner) Queued(user string, keys [][]byte) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, key := range keys[:min(len(keys), maxLeadingKeys)] {
		hash := partition.Of(key)
		if r.assigned.byUser[userHash{user, hash}].jobs > 0 || len(r.claims.before("", hash)) > 0 {
			return true
		}
	}
	return false
}

// Submit starts a job without blocking.
func (r *Runner) Submit(j *Job) {
	j.setDeadline(time.Now(), 2*r.config.RetryTime)
	located := len(j.Keys) > 0
	if located {
		j.declare()
	}
	r.mu.Lock()
	if j.After != nil {
		j.queue = j.After.queue // even if j is refused, because a later job may follow it
	}
	err := r.admit(j)
	if located && err == nil {
		r.enqueue(j)
	}
	r.mu.Unlock()
	switch {
	case err != nil:
		r.finish(j, err)
	case !located:
		go r.locate(j)
	}
}

// locate runs a job up to its first key, and queues it there. A job without keys ends here.
func (r *Runner) locate(j *Job) {
	tx := &Tx{tables: &tables{}, lastStart: j.lastStart()}
	ctx, cancel := context.WithDeadlineCause(j.Context, tx.lastStart, errLate)
	err := r.runPaced(ctx, tx, j, j.run)
	cancel()
	if errors.Is(err, errLate) {
		err = j.errOverdue()
	}
	if !errors.Is(err, errLocated) {
		r.finish(j, err)
		return
	}
	j.Keys = [][]byte{tx.first}
	j.declare()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.enqueue(j)
}

// enqueue needs r.mu.
func (r *Runner) enqueue(j *Job) {
	r.assigned.add(j)
	r.serial++
	j.serial = r.serial
	if len(r.aside) > 0 && r.aside[j.line()] != nil {
		r.aside[j.line()] = append(r.aside[j.line()], j)
		return
	}
	r.push(j)
}

// push appends a job to its queue, and sees to it that the queue has a goroutine. It needs r.mu.
func (r *Runner) push(j *Job) {
	id := j.queue.id
	queue, served := r.queues[id]
	r.queues[id] = append(queue, j)
	if served {
		return
	}
	select {
	case r.idle <- id:
	default:
		go r.work(id)
	}
}

// work serves one queue after another.
func (r *Runner) work(id queueID) {
	timer := time.NewTimer(idleTime)
	for {
		r.serve(id)
		timer.Reset(idleTime)
		select {
		case id = <-r.idle:
		case <-timer.C:
			return
		}
	}
}

// serve runs rounds until the queue is empty.
func (r *Runner) serve(id queueID) {
	for jobs := r.dequeue(id, nil); len(jobs) > 0; {
		round := round{runner: r, claim: ownClaim{runner: r}}
		round.jobs = round.claim.queueUp(jobs, func(jobs []*Job) []*Job { return r.dequeue(id, jobs) })
		round.run()
		round.claim.end()
		round.startAsides(id)
		jobs = r.dequeue(id, round.postponed)
	}
}

// dequeue appends waiting jobs to jobs. If the result is empty, it removes the queue.
func (r *Runner) dequeue(id queueID, jobs []*Job) []*Job {
	r.mu.Lock()
	defer r.mu.Unlock()
	queue := r.queues[id]
	n := min(len(queue), maxRoundJobs-len(jobs))
	jobs = append(jobs, queue[:n]...)
	clear(queue[:n])
	r.queues[id] = queue[n:]
	if len(jobs) == 0 {
		delete(r.queues, id)
	}
	return jobs
}

// finishQueued finishes a job that enqueue has taken.
func (r *Runner) finishQueued(j *Job, err error) {
	r.mu.Lock()
	r.assigned.remove(j)
	r.dismiss(j)
	r.mu.Unlock()
	j.Done(err)
}

func (r *Runner) finish(j *Job, err error) {
	r.mu.Lock()
	r.dismiss(j)
	r.mu.Unlock()
	j.Done(err)
}

func busy(format string, args ...any) error {
	return kvpb.Errorf(kvpb.Reason_REASON_BUSY, format, args...)
}
