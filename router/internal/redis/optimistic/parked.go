package optimistic

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// A round never waits for a shard without a leader, because all jobs in its queue would wait too (X26). Requests to
// such a shard fail at once. The round parks the jobs that need the shard, and continues with the others. A parked
// job rejoins its queue when a read from the shard succeeds. A job is also parked after repeated conflicts, but then
// for a fixed time (backoff.go).
//
// When a job is parked, the same client's later jobs in that queue are parked too. That keeps the client's pipeline
// in order.

// pipeline identifies the jobs of one client in one queue. They are parked and unparked together.
type pipeline struct {
	queue  queueID
	client any
}

func (j *Job) pipeline() pipeline { return pipeline{j.queue.id, j.Client} }

// parkedJob is a job that must wait outside its queue, either for a shard or for a fixed time.
type parkedJob struct {
	job *Job
	// key is set if the job waits for a shard to get a leader. It is one of the job's keys in that shard. It is nil
	// if the job only pauses after conflicts.
	key []byte
	// pause is how long the job waits if it was parked after conflicts. It is unused if the job waits for a shard to
	// get a leader.
	pause time.Duration
}

// leaderlessShard returns the shard that has refused a request because it has no leader. It returns zero for any other
// error, including one whose request may have taken effect.
func leaderlessShard(err error) ident.ShardID {
	if d := kvpb.DetailOf(err); d.GetReason() == kvpb.Reason_REASON_NO_QUORUM && d.Kind == kvpb.Kind_KIND_REFUSED {
		return ident.ShardID(d.Shard)
	}
	return 0
}

// parkOrFail handles a job that has failed and is known to have written nothing. If the cause is a shard without a
// leader, it parks the job, provided that the job has time to wait. Otherwise it finishes the job with the error.
func (r *round) parkOrFail(j *Job, err error) {
	var key []byte
	if shard := leaderlessShard(err); shard != 0 {
		key = j.keyIn(shard, r.runner.config.ShardOf)
	}
	switch {
	case key == nil, j.timesParked == maxTimesParked, !time.Now().Before(j.parkedUntil()):
		r.runner.finishQueued(j, err)
	case !r.parkBehindEarlierJob(j):
		j.timesParked++
		r.parked = append(r.parked, parkedJob{job: j, key: key})
	}
}

// parkedUntil returns the latest time until which the job may stay parked. It leaves enough time for the client's
// later jobs, which wait behind this one, to run before their deadlines.
func (j *Job) parkedUntil() time.Time { return j.lastStart().Add(-j.margin) }

// parkBehindEarlierJob parks a job if the round has parked an earlier job of the same client, and reports whether it
// did.
func (r *round) parkBehindEarlierJob(j *Job) bool {
	if !slices.ContainsFunc(r.parked, func(a parkedJob) bool { return a.job.Client == j.Client && a.job.serial < j.serial }) {
		return false
	}
	r.parkedBehind = append(r.parkedBehind, j)
	return true
}

// moveParkedJobs hands the round's parked jobs to the Runner when the round ends. To keep each client's jobs in
// order, it also parks the later jobs of the same clients.
//
// It then arranges for the jobs to resume. For a job that was parked after conflicts, it starts a timer. For a job
// whose shard has no leader, it sends a test read. That read returns when the shard has a leader again, or when the
// job's time is up.
func (r *round) moveParkedJobs() {
	if len(r.parked) == 0 {
		return
	}
	runner := r.runner
	r.postponed = slices.DeleteFunc(r.postponed, r.parkBehindEarlierJob)
	runner.mu.Lock()
	runner.queues[r.queue] = slices.DeleteFunc(runner.queues[r.queue], r.parkBehindEarlierJob)
	// Collect the earliest parked job of each client's pipeline. That job decides when the pipeline's other jobs
	// resume.
	var first []parkedJob
	for _, a := range r.parked {
		if runner.parked[a.job.pipeline()] == nil {
			first = append(first, a)
		}
		runner.parked[a.job.pipeline()] = append(runner.parked[a.job.pipeline()], a.job)
	}
	for _, j := range r.parkedBehind {
		runner.parked[j.pipeline()] = append(runner.parked[j.pipeline()], j)
	}
	runner.mu.Unlock()
	for _, a := range first {
		if a.key == nil {
			time.AfterFunc(a.pause, func() { runner.unpark(a.job, nil) })
			continue
		}
		read := &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: a.key, OmitValue: true}}}
		runner.config.Start(read, transact.Options{Until: a.job.parkedUntil()}, func(response *kvpb.Response) {
			runner.unpark(a.job, response.GetError())
		})
	}
}

// unpark puts the parked job "waiter" back into its queue, together with the same client's other parked jobs. The
// jobs keep their original order.
//
// "failure" is set if the shard that "waiter" needs is still unavailable. That job then fails, and only the other
// jobs are queued.
func (r *Runner) unpark(waiter *Job, failure *kvpb.ErrorDetail) {
	r.mu.Lock()
	jobs := r.parked[waiter.pipeline()]
	delete(r.parked, waiter.pipeline())
	slices.SortFunc(jobs, func(a, b *Job) int { return cmp.Compare(a.serial, b.serial) })
	for _, j := range jobs {
		if j != waiter || failure == nil {
			r.push(j)
		}
	}
	r.mu.Unlock()
	if failure != nil {
		r.finishQueued(waiter, asRefusal(kvpb.Error(failure)))
	}
}
