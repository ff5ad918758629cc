package optimistic

import (
	"errors"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// Every job is answered by its deadline (X26). Everything that a round does ends by the earliest deadline of its
// jobs. That also protects the jobs behind it in the queue, which were submitted later. A round that runs out of time
// without an effect fails only the jobs whose own time is over. Only a wide job (one with very many keys) can delay
// other jobs beyond their deadlines (wide.go).
//
// A long job whose first run ends in a conflict needs time for another run. So a round extends its jobs' deadlines by
// the time lost to conflicts and claims, up to a limit. This is called a refund. The jobs behind the round get the
// same refund, because they have waited as long.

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

// extendDeadline multiplies the job's timeout by WideTimes. It is for a job that turns out to use very many keys
// (wide.go). Further calls have no effect.
func (j *Job) extendDeadline() {
	if j.extended {
		return
	}
	j.extended = true
	j.Deadline = j.Deadline.Add((WideTimes - 1) * j.allowed)
	j.allowed *= WideTimes
	j.margin *= WideTimes
}

// refund postpones the deadlines of all jobs in the round and its queue by the time that the round has just lost.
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

// latestDeadline returns the limit up to which the job's deadline can be extended for time lost to conflicts and
// claims.
func (j *Job) latestDeadline() time.Time { return j.submitted.Add(contestedTimes * j.allowed) }

// lastStart returns the latest time at which the job may run or its commit may be sent.
func (j *Job) lastStart() time.Time { return j.Deadline.Add(-j.margin) }

// setDeadline gives an attempt the deadline of its most urgent job.
func (tx *Tx) setDeadline(jobs []*Job) {
	first := slices.MinFunc(jobs, func(a, b *Job) int { return a.lastStart().Compare(b.lastStart()) })
	tx.lastStart, tx.deadline = first.lastStart(), first.Deadline
}

// late reports whether it is too late for the attempt to run a job or to send its commit.
func (tx *Tx) late() bool { return !time.Now().Before(tx.lastStart) }

// options returns the options for each request of the attempt. A request ends by the deadline, and fails at once if its
// shard has no leader.
func (tx *Tx) options() transact.Options { return transact.Options{Until: tx.deadline, FailFast: true} }

// dropOverdue fails the jobs whose time is over. It also fails a job that has waited longer than abandonAfter if its
// client has left. The argument is the error of the previous attempt, or nil.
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
	return busy("the command's time ran out after %v behind other scripts and transactions; nothing was written: send less at once",
		time.Since(j.submitted).Round(time.Millisecond))
}

// hadNoEffect reports whether the error of an attempt shows that nothing was committed.
func hadNoEffect(err error) bool {
	return errors.Is(err, errLate) || isConflict(err) || kvpb.DetailOf(err).GetKind() == kvpb.Kind_KIND_REFUSED
}

// asRefusal turns an error with an unknown outcome into a refusal, and returns any other error unchanged. It is for a
// failed read or comparison: whatever became of that request, the job has written nothing.
func asRefusal(err error) error {
	d := kvpb.DetailOf(err)
	if d.GetKind() != kvpb.Kind_KIND_UNKNOWN {
		return err
	}
	refusal := kvpb.Detail(kvpb.Reason_REASON_DEADLINE, "%s; nothing was written", d.Message)
	refusal.Shard, refusal.Store = d.Shard, d.Store
	return kvpb.Error(refusal)
}
