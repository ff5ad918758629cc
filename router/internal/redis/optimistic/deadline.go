package optimistic

import (
	"errors"
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// Every job is answered by its deadline (X26). All that a round does ends by the earliest deadline of
// its jobs, and the jobs in the queue behind it came later. A round that runs out of time without an
// effect fails only the jobs whose own time is over. A wide job is the exception (wide.go).

// errLate ends an attempt whose time is over.
var errLate = errors.New("a job of the round has no time left")

func (j *Job) setDeadline(now time.Time, timeout time.Duration) {
	j.submitted = now
	if j.Deadline.IsZero() {
		j.Deadline = now.Add(timeout)
	}
	j.margin = max(0, j.Deadline.Sub(now)/marginShare)
}

// extendDeadline gives a wide job its longer time, once.
func (j *Job) extendDeadline() {
	if j.extended {
		return
	}
	j.extended = true
	j.Deadline = j.submitted.Add(WideTimes * j.Deadline.Sub(j.submitted))
	j.margin *= WideTimes
}

// lastStart is the latest time at which the job runs, or its commit is sent.
func (j *Job) lastStart() time.Time { return j.Deadline.Add(-j.margin) }

// setDeadline gives an attempt the time of its most urgent job.
func (tx *Tx) setDeadline(jobs []*Job) {
	first := slices.MinFunc(jobs, func(a, b *Job) int { return a.lastStart().Compare(b.lastStart()) })
	tx.lastStart, tx.deadline = first.lastStart(), first.Deadline
}

func (tx *Tx) late() bool { return !time.Now().Before(tx.lastStart) }

// options are those of all requests of an attempt.
func (tx *Tx) options() transact.Options { return transact.Options{Until: tx.deadline, FailFast: true} }

// dropOverdue finishes the jobs that have waited too long. cause is why the last attempt has failed, or nil.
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

// withoutEffect returns the error for a job whose read or comparison has failed. Whatever became of that
// request, the job has written nothing.
func withoutEffect(err error) error {
	d := kvpb.DetailOf(err)
	if d.GetKind() != kvpb.Kind_KIND_UNKNOWN {
		return err
	}
	refusal := kvpb.Detail(kvpb.Reason_REASON_DEADLINE, "%s; nothing was written", d.Message)
	refusal.Shard, refusal.Store = d.Shard, d.Store
	return kvpb.Error(refusal)
}
