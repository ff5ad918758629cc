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
	// Start sends a request whose keys all have the same partition hash. It calls respond exactly once.
	Start func(r *kvpb.Request, o transact.Options, respond func(*kvpb.Response))
	// StartTxn is like Start, but sends a Txn whose keys may lie in any shards.
	StartTxn func(r *kvpb.Request, o transact.Options, respond func(transact.Result))
	// ShardOf returns the shard that currently holds a key.
	ShardOf func(key []byte) ident.ShardID
	// Shards returns the number of shards in the cluster. The default counts one.
	Shards func() int
	// Claims are the claims that this router has heard of. The default is an empty set.
	Claims *Claims
	// Announce delivers a claim to Claims.Accept on every reachable router, including this router, and waits for
	// their answers.
	Announce func(Claim)
	// Budget is the router's memory budget. The data in each round's Tx is charged to it.
	Budget *budget.Budget
	// Account is where the jobs' memory is counted towards the router's overall memory limit. It may be nil.
	Account *budget.Account
	// CacheBytes bounds the cache for speculative reads. Zero turns speculative reads off.
	CacheBytes int
	// RetryTime limits how long a job is retried after conflicts. The lifetimes of claims are also derived from this
	// value (limits.go).
	RetryTime time.Duration
	// WideAfterKeys is the number of keys beyond which a job's commit checks whole key ranges for changes, instead of
	// single keys (wide.go). Only tests set it. The default is MaxKeys.
	WideAfterKeys int
}

// Runner runs the jobs of one router. It is safe for concurrent use.
//
// Jobs on the same keys would conflict if each ran by itself, so the Runner serializes them and lets them share
// commits. A job goes through these steps:
//
//  1. Submit has the scheduler admit the job. If the job declares no key, it runs until it first uses a key, which
//     then counts as declared.
//  2. The job joins a queue, which is chosen by the partition hashes of its keys (queues.go).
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
	// Freezes counts the attempts that have run under a freeze.
	Freezes atomic.Int64
	// Predictions counts how often a round has guessed what the queued calls of a script will read, and has
	// prefetched that data.
	Predictions atomic.Int64

	config Config
	// scheduler admits jobs and shares the CPU between their runs.
	scheduler *scheduler.Scheduler
	// cache holds the records for speculative reads.
	cache  *readahead.Cache
	claims *Claims
	// idle is the channel on which idle goroutines wait for a new queue to serve.
	idle chan queueID

	// clockCheck says whether jobs may use the router's clock.
	clockCheck clockCheck
	// readingAhead counts the rounds that divide sharedWindow among them.
	readingAhead atomic.Int32

	// mu guards the fields below.
	mu sync.Mutex
	// assigned chooses the queue of each new job, from the job's user and the partition hashes of its keys.
	assigned assignments
	// queues holds the waiting jobs of each queue. A queue is in the map if and only if a goroutine is serving it.
	queues map[queueID][]*Job
	// parked holds the jobs that wait outside their queues.
	parked map[pipeline][]*Job
	// serial is the serial number of the job that was queued last.
	serial uint64
}

// New returns a Runner. It needs no closing, because its goroutines end soon after the last job.
func New(c Config) *Runner {
	c.WideAfterKeys = cmp.Or(c.WideAfterKeys, MaxKeys)
	if c.Shards == nil {
		c.Shards = func() int { return 1 }
	}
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

// Jobs returns the number of jobs that are waiting or running. The count never runs ahead of Runner.Queued for a job
// with declared keys, because Submit holds r.mu while it both counts and queues such a job.
func (r *Runner) Jobs() int64 { return r.scheduler.Jobs() }

// Queued reports whether a new job with these keys would have to wait. That is so if one of the keys' partition
// hashes is claimed, or is in use by the same user's unfinished jobs.
func (r *Runner) Queued(user string, keys [][]byte) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, key := range keys[:min(len(keys), maxLeadingKeys)] {
		hash := partition.Of(key)
		if r.assigned.byUser[userHash{user, hash}].jobs > 0 || len(r.claims.earlierThan("", hashOfUser(user, hash))) > 0 {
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
		// Give j the same queue as the job that it must follow. Set j.queue even if j is refused below, because a job
		// that must follow j will copy it.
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

// admit counts a new job in the scheduler, and returns an error if there are too many jobs. The job is counted even
// then, so the caller must always end it with Runner.finish.
func (r *Runner) admit(j *Job) (err error) {
	j.user, err = r.scheduler.Admit(j.Namespace, j.User)
	return err
}

// errLocated aborts a job's trial run as soon as the job uses a key. A job gets a trial run if it declares no keys,
// because the Runner needs a key to choose the job's queue.
var errLocated = errors.New("the job has shown its first key")

// locate finds the queue for a job that declares no keys. It runs the job until the job first accesses a key, aborts
// that run, and queues the job as if it had declared that key. A job that accesses no key runs to its end here.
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

// work is the loop of a goroutine that serves queues. It empties the given queue, and then waits for Runner.push to
// send it another. It returns if none arrives within idleTime.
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
		round := round{runner: r, queue: id, claim: ownClaim{runner: r}, freeze: ownFreeze{runner: r}}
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

// finishQueued reports the outcome of a job that was queued. It also removes the job from r.assigned, so that later
// jobs no longer follow it into its queue.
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
