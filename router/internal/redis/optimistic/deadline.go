package optimistic

import (
	"errors"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// A job must get its answer by its deadline (X26). So an attempt stops at the earliest deadline among the round's
// jobs. If nothing was committed, only the overdue jobs fail. Jobs that are still in the queue arrived later, and so
// are not overdue yet. There is one exception: a wide or large job can delay others beyond their deadlines.
//
// A slow job needs extra time to run again after a conflict. So a round measures the time that it loses to conflicts
// and to waiting for claims. It adds that time to its jobs' deadlines, up to a limit. This extension is called a
// refund. The jobs in the queue get the same refund, because they were delayed just as long.

// errLate ends an attempt when one of its jobs has too little time left to run or commit (see Job.lastStart).
var errLate = errors.New("a job of the round has no time left")

// setDeadline records when the job was submitted, and computes the time that is reserved for its commit. A job
// without a Deadline gets the given timeout.
func (j *Job) setDeadline(now time.Time, timeout time.Duration) {
	j.submitted = now
	if j.Deadline.IsZero() {
		j.Deadline = now.Add(timeout)
	}
	j.allowed = max(0, j.Deadline.Sub(now))
	j.margin = j.allowed / marginShare
}

// extendDeadline multiplies the job's timeout by WideTimes. It is for a job that turns out to be wide or
// large. Further calls have no effect.
func (j *Job) extendDeadline() {
	if j.Extended {
		return
	}
	j.Extended = true
	j.Deadline = j.Deadline.Add((WideTimes - 1) * j.allowed)
	j.allowed *= WideTimes
	j.margin *= WideTimes
}

// extendDeadline gives the attempt the extended time of the current job, which will commit alone.
func (tx *Tx) extendDeadline() {
	tx.job.extendDeadline()
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.lastStart, tx.deadline = tx.job.lastStart(), tx.job.Deadline
}

// refund extends the deadlines of all jobs in the round and in its queue. The argument is the time that the round has
// just lost to a conflict or to waiting for claims.
func (r *round) refund(lost time.Duration) {
	if lost < minRefund {
		return
	}
	r.refunded += lost
	r.runner.mu.Lock()
	defer r.runner.mu.Unlock()
	now := time.Now()
	for _, jobs := range [][]*Job{r.jobs, r.postponed, r.runner.queues[r.queue]} {
		for _, j := range jobs {
			j.Deadline = j.Deadline.Add(min(lost, now.Sub(j.submitted), j.latestDeadline().Sub(j.Deadline)))
		}
	}
}

// A job's deadline is extended when the job loses time to conflicts or claims. latestDeadline returns the time beyond
// which it is never extended.
func (j *Job) latestDeadline() time.Time { return j.submitted.Add(contestedTimes * j.allowed) }

// lastStart returns the latest time at which the job may run or its commit may be sent.
func (j *Job) lastStart() time.Time { return j.Deadline.Add(-j.margin) }

// setDeadline gives an attempt the deadline and the user of its most urgent job.
func (tx *Tx) setDeadline(jobs []*Job) {
	first := slices.MinFunc(jobs, func(a, b *Job) int { return a.lastStart().Compare(b.lastStart()) })
	tx.lastStart, tx.deadline, tx.user = first.lastStart(), first.Deadline, first.User
}

// late reports whether it is too late for the attempt to run a job or to send its commit.
func (tx *Tx) late() bool { return !time.Now().Before(tx.lastStart) }

// options returns the options for each request of the attempt. A request ends by the deadline, and fails at once if its
// shard has no leader.
func (tx *Tx) options() transact.Options {
	return transact.Options{Until: tx.deadline, FailFast: true, User: tx.user, FreezeID: tx.freezeID, ReportsWaits: true}
}

// dropOverdue fails the jobs that are out of time, and removes them from the round. It also drops a job whose client
// has disconnected, once the job is older than abandonAfter.
//
// An overdue job fails with "cause", the error of the previous attempt. It gets a timeout error instead if "cause" is
// nil or an internal error, such as a conflict.
func (r *round) dropOverdue(cause error) {
	now, all := time.Now(), r.jobs
	r.jobs = r.jobs[:0]
	for _, j := range all {
		overdue := !now.Before(j.lastStart())
		switch waited := now.Sub(j.submitted); {
		case overdue && cause != nil && !errors.Is(cause, errLate) && !isConflict(cause):
			r.runner.finishQueued(j, cause)
		case overdue:
			r.runner.finishQueued(j, j.errOverdue())
		case waited > abandonAfter && j.Abandoned():
			r.runner.finishQueued(j, busy("the client ended its side of the connection while the command waited; nothing was written: keep it open"))
		default:
			r.jobs = append(r.jobs, j)
		}
	}
}

func (j *Job) errOverdue() error {
	return busy("the command's time ran out after %v, in which it waited for stores or other scripts; nothing was written: try again, or send less at once",
		time.Since(j.submitted).Round(time.Millisecond))
}

// hadNoEffect reports whether the error of an attempt shows that nothing was committed.
func hadNoEffect(err error) bool {
	return errors.Is(err, errLate) || isConflict(err) || kvpb.DetailOf(err).GetKind() == kvpb.Kind_KIND_REFUSED
}

// asRefusal turns an error with an unknown outcome into a refusal, which promises that nothing was written. Use it
// only for requests that cannot write, such as reads and version checks. Other errors are returned unchanged.
func asRefusal(err error) error {
	d := kvpb.DetailOf(err)
	if d.GetKind() != kvpb.Kind_KIND_UNKNOWN {
		return err
	}
	refusal := kvpb.Detail(kvpb.Reason_REASON_DEADLINE, "%s; nothing was written", d.Message)
	refusal.Shard, refusal.Store = d.Shard, d.Store
	return kvpb.Error(refusal)
}
