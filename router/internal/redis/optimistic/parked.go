package optimistic

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// A round never waits for a shard without a leader, because its whole queue would wait too (X26). Its requests fail
// early instead. The round parks the jobs that need that shard, and continues with the others. A parked job waits
// outside its queue until a read from the shard succeeds, and then rejoins the queue. A job that backs off after
// conflicts is parked too, for a fixed time (backoff.go).
//
// Later jobs of the same client in that queue are parked behind it, so that a pipeline keeps its order.

// pipeline identifies the jobs of one client in one queue. They are parked and unparked together.
type pipeline struct {
	queue  queueID
	client any
}

func (j *Job) pipeline() pipeline { return pipeline{j.queue.id, j.Client} }

// parkedJob is a job that must wait outside its queue, either for a shard or for a fixed time.
type parkedJob struct {
	job *Job
	// key is a key of the job in the shard without a leader. It is nil if the job backs off.
	key []byte
	// pause is how long the job backs off after conflicts. It is used only if the field key is nil.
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

// parkOrFail handles a job whose run or commit has failed without an effect. It parks the job if one of the job's
// shards has no leader and the job has time to wait. Otherwise it finishes the job with the error.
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

// parkedUntil returns when the job stops waiting outside its queue. That is early enough for the jobs behind it to run
// before their deadlines.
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

// moveParkedJobs hands the parked jobs of a round that has ended to the Runner. It also parks the later jobs of the
// same clients, whether they were postponed or are still in the queue. For each client it starts the read or the
// timer that will unpark that client's jobs.
func (r *round) moveParkedJobs() {
	if len(r.parked) == 0 {
		return
	}
	runner := r.runner
	r.postponed = slices.DeleteFunc(r.postponed, r.parkBehindEarlierJob)
	runner.mu.Lock()
	runner.queues[r.queue] = slices.DeleteFunc(runner.queues[r.queue], r.parkBehindEarlierJob)
	// first collects the first parked job of each pipeline.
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

// unpark returns all parked jobs of a pipeline to their queue, in their original order. The first argument is the job
// that caused the pipeline to be parked. If the read that probed that job's shard has failed, that job ends with the
// given failure instead of being queued.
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
