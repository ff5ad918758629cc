package optimistic

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// A round never waits for a shard without a leader, because its whole queue would (X26). Its requests
// fail early instead. It sets the jobs that need that shard aside, and goes on with the others. Such a
// job waits outside the queue until a read of the shard succeeds, and then joins the queue again.
//
// The later jobs of its client in that queue wait with it, so that a pipeline keeps its order.

// line names the jobs of one client in one queue.
type line struct {
	queue  queueID
	client any
}

func (j *Job) line() line { return line{j.queue.id, j.Client} }

// aside is a job that needs a key of a shard without a leader. Without a key, it pauses instead (starve.go).
type aside struct {
	job   *Job
	key   []byte
	pause time.Duration
}

// leaderless returns the shard if an error says that it has no leader, and that nothing was written.
func leaderless(err error) ident.ShardID {
	if d := kvpb.DetailOf(err); d.GetReason() == kvpb.Reason_REASON_NO_QUORUM && d.Kind == kvpb.Kind_KIND_REFUSED {
		return ident.ShardID(d.Shard)
	}
	return 0
}

// setAsideOrFail takes a job out of the round after an error that had no effect.
func (r *round) setAsideOrFail(j *Job, err error) {
	var key []byte
	if shard := leaderless(err); shard != 0 {
		key = j.keyIn(shard, r.runner.config.ShardOf)
	}
	switch {
	case key == nil, j.asides == maxAsides, !time.Now().Before(j.asideUntil()):
		r.runner.finishQueued(j, err)
	case !r.follows(j):
		j.asides++
		r.asides = append(r.asides, aside{job: j, key: key})
	}
}

// asideUntil leaves the jobs that have waited with j the time to run.
func (j *Job) asideUntil() time.Time { return j.lastStart().Add(-j.margin) }

// follows keeps a job behind an earlier one of its client that the round has set aside, and reports whether there is one.
func (r *round) follows(j *Job) bool {
	if !slices.ContainsFunc(r.asides, func(a aside) bool { return a.job.Client == j.Client && a.job.serial < j.serial }) {
		return false
	}
	r.followers = append(r.followers, j)
	return true
}

// startAsides ends a round. It takes the followers out of the queue, and starts the reads and pauses.
func (r *round) startAsides(id queueID) {
	if len(r.asides) == 0 {
		return
	}
	runner := r.runner
	r.postponed = slices.DeleteFunc(r.postponed, r.follows)
	runner.mu.Lock()
	runner.queues[id] = slices.DeleteFunc(runner.queues[id], r.follows)
	var first []aside // of their lines
	for _, a := range r.asides {
		if runner.aside[a.job.line()] == nil {
			first = append(first, a)
		}
		runner.aside[a.job.line()] = append(runner.aside[a.job.line()], a.job)
	}
	for _, j := range r.followers {
		runner.aside[j.line()] = append(runner.aside[j.line()], j)
	}
	runner.mu.Unlock()
	for _, a := range first {
		if a.key == nil {
			time.AfterFunc(a.pause, func() { runner.rejoin(a.job, nil) })
			continue
		}
		read := &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: a.key, OmitValue: true}}}
		runner.config.Start(read, transact.Options{Until: a.job.asideUntil()}, func(response *kvpb.Response) {
			runner.rejoin(a.job, response.GetError())
		})
	}
}

// rejoin puts a line back into its queue. If the read for a job has failed, that job ends instead.
func (r *Runner) rejoin(reader *Job, failure *kvpb.ErrorDetail) {
	r.mu.Lock()
	jobs := r.aside[reader.line()]
	delete(r.aside, reader.line())
	slices.SortFunc(jobs, func(a, b *Job) int { return cmp.Compare(a.serial, b.serial) })
	for _, j := range jobs {
		if j != reader || failure == nil {
			r.push(j)
		}
	}
	r.mu.Unlock()
	if failure != nil {
		r.finishQueued(reader, withoutEffect(kvpb.Error(failure)))
	}
}
