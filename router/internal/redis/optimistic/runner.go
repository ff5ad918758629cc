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
	"github.com/miruvor/miruvor/router/internal/redis/readahead"
	"github.com/miruvor/miruvor/router/internal/redis/scheduler"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/partition"
)

// Config connects a Runner to the cluster. All fields without a default are required.
type Config struct {
	// Start sends a request whose keys have one hash, and calls the callback exactly once.
	Start func(r *kvpb.Request, o transact.Options, respond func(*kvpb.Response))
	// StartTxn is like Start, but sends a Txn whose keys may lie in any shards.
	StartTxn func(r *kvpb.Request, o transact.Options, respond func(transact.Result))
	// ShardOf returns the shard that currently holds a key.
	ShardOf func(key []byte) ident.ShardID
	// Claims are the claims that this router has heard of. The default is an empty set.
	Claims *Claims
	// Announce delivers a claim to Claims.Accept on every reachable router, including this router, and waits for
	// their answers.
	Announce func(Claim)
	// Budget is the router's memory budget. The data in each round's Tx is charged to it.
	Budget *budget.Budget
	// Account counts the jobs towards the router's overall memory limit. It may be nil.
	Account *budget.Account
	// CacheBytes bounds the cache for speculative reads. Zero turns speculative reads off.
	CacheBytes int
	// RetryTime bounds how long a job is retried after conflicts. The durations of claims are fractions of it.
	RetryTime time.Duration
	// WideAfterKeys is the number of keys beyond which a job's commit compares key ranges instead of single keys
	// (wide.go). Only tests set it. The default is MaxKeys.
	WideAfterKeys int
}

// Runner runs the jobs of one router. It is safe for concurrent use.
//
// Jobs on the same keys would conflict if each ran by itself, so the Runner serializes them and lets them share
// commits. A job goes through these steps:
//
//  1. Submit has the scheduler admit the job. If the job declares no key, it runs up to its first key.
//  2. The job joins the queue that holds its hashes (queues.go).
//  3. The goroutine of that queue takes the waiting jobs as one round, and runs and commits them (round.go).
//  4. The round finishes the job, postpones it to the next round, or parks it outside the queue (parked.go).
//
// Invariants:
//
//   - A queue has at most one goroutine, and so at most one round at a time.
//   - A queued job is in exactly one place: its queue, a round, or the parked jobs.
//   - Job.Done is called exactly once. The job then belongs to its caller again.
type Runner struct {
	// Commits counts the commits of rounds that have succeeded.
	Commits atomic.Int64
	// Conflicts counts the attempts that have ended in a conflict.
	Conflicts atomic.Int64
	// Predictions counts how often predicting a script's keys has found something to prefetch.
	Predictions atomic.Int64

	config Config
	// scheduler admits jobs and shares the CPU between their runs.
	scheduler *scheduler.Scheduler
	// cache holds the records for speculative reads.
	cache *readahead.Cache
	// claims holds the current claims of all routers.
	claims *Claims
	// idle hands a queue to a goroutine that has emptied another queue and waits for work.
	idle chan queueID

	// confinedUntil is the time until which rounds are confined to one hash, or nil (fallback.go).
	confinedUntil atomic.Pointer[time.Time]
	// noRenamesUntil is the time until which jobs copy collections instead of renaming them, or nil (fallback.go).
	noRenamesUntil atomic.Pointer[time.Time]

	// mu guards the fields below.
	mu sync.Mutex
	// assigned records, for each user, the queue to which each hash is assigned.
	assigned assignments
	// queues holds the waiting jobs of each queue. A queue has an entry exactly while a goroutine serves it.
	queues map[queueID][]*Job
	// parked holds the jobs that wait outside their queues.
	parked map[pipeline][]*Job
	// serial is the serial number of the job that was queued last.
	serial uint64
}

// New returns a Runner. It needs no closing, because its goroutines end soon after the last job.
func New(c Config) *Runner {
	c.WideAfterKeys = cmp.Or(c.WideAfterKeys, MaxKeys)
	return &Runner{
		config:    c,
		scheduler: scheduler.New(runtime.GOMAXPROCS(0)).Join(c.Account),
		cache:     readahead.NewCache(c.CacheBytes),
		claims:    cmp.Or(c.Claims, &Claims{}),
		idle:      make(chan queueID),
		assigned:  assignments{seed: maphash.MakeSeed(), byUser: map[userHash]assignment{}},
		queues:    map[queueID][]*Job{},
		parked:    map[pipeline][]*Job{},
	}
}

// Claims returns the claims for which the Runner's rounds wait.
func (r *Runner) Claims() *Claims { return r.claims }

// Jobs returns the number of jobs that wait or run. A job with declared keys is counted and queued under one lock, so
// Runner.Queued sees every such job that this count includes.
func (r *Runner) Jobs() int64 { return r.scheduler.Jobs() }

// Queued reports whether a job of the user with these keys would wait for other jobs in a queue, or for a claim.
func (r *Runner) Queued(user string, keys [][]byte) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, key := range keys[:min(len(keys), maxLeadingKeys)] {
		hash := partition.Of(key)
		if r.assigned.byUser[userHash{user, hash}].jobs > 0 || len(r.claims.earlierThan("", hash)) > 0 {
			return true
		}
	}
	return false
}

// Submit starts a job. It does not block, and reports the outcome through Job.Done.
func (r *Runner) Submit(j *Job) {
	j.setDeadline(time.Now(), r.defaultTimeout())
	located := len(j.Keys) > 0
	if located {
		j.declare()
	}
	r.mu.Lock()
	if j.After != nil {
		// Set the queue even if this job is then refused. A later job may name this job in its field After, and takes
		// the queue from here.
		j.queue = j.After.queue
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

// defaultTimeout returns the timeout of a job that has no Deadline.
func (r *Runner) defaultTimeout() time.Duration { return 2 * r.config.RetryTime }

// admit counts a job in the scheduler, and returns an error if there are too many jobs. The job is counted even then,
// so the caller must finish it in either case.
func (r *Runner) admit(j *Job) (err error) {
	j.user, err = r.scheduler.Admit(j.User)
	return err
}

// errLocated stops the run of a job without declared keys as soon as the job uses its first key.
var errLocated = errors.New("the job has shown its first key")

// locate finds the queue of a job that declares no keys. It runs the job up to its first key, and queues it as if it
// had declared that key. A job that uses no key at all runs to its end here.
func (r *Runner) locate(j *Job) {
	tx := &Tx{tables: &tables{}, lastStart: j.lastStart()}
	ctx, cancel := context.WithDeadlineCause(j.Context, tx.lastStart, errLate)
	err := r.runPaced(ctx, tx, j)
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

// enqueue chooses the queue of a job and appends the job to it. If earlier jobs of the same pipeline are parked, it
// parks the job behind them. The caller holds r.mu.
func (r *Runner) enqueue(j *Job) {
	r.assigned.add(j)
	r.serial++
	j.serial = r.serial
	if len(r.parked) > 0 && r.parked[j.pipeline()] != nil {
		r.parked[j.pipeline()] = append(r.parked[j.pipeline()], j)
		return
	}
	r.push(j)
}

// push appends a job to its queue, and gives the queue a goroutine if it has none. The caller holds r.mu.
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

// work serves the given queue, and then each further queue that Runner.push hands to this goroutine. It returns after
// idleTime without a queue.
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
		round := round{runner: r, queue: id, claim: ownClaim{runner: r}}
		round.jobs = round.claim.waitBeforeReading(jobs, func(jobs []*Job) []*Job { return r.dequeue(id, jobs) })
		round.run()
		round.claim.end()
		round.moveParkedJobs()
		jobs = r.dequeue(id, round.postponed)
	}
}

// dequeue removes the waiting jobs from a queue and appends them to the given slice, up to maxRoundJobs in all. If
// the result is empty, the queue is deleted, and the caller must stop serving it.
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

// finishQueued reports the outcome of a job that has been queued, and releases the job's hashes.
func (r *Runner) finishQueued(j *Job, err error) {
	r.mu.Lock()
	r.assigned.remove(j)
	r.scheduler.Dismiss(j.user)
	r.mu.Unlock()
	j.Done(err)
}

// finish reports the outcome of a job that has never been queued.
func (r *Runner) finish(j *Job, err error) {
	r.scheduler.Dismiss(j.user)
	j.Done(err)
}

func busy(format string, args ...any) error {
	return kvpb.Errorf(kvpb.Reason_REASON_BUSY, format, args...)
}
