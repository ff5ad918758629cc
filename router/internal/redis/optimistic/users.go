package optimistic

import (
	"context"
	"sync/atomic"
	"time"
)

// user is what the jobs of one user share.
type user struct {
	name    string
	jobs    int           // waiting or running; guarded by Runner.mu
	running chan struct{} // semaphore, taken before Runner.running

	// See pace.go.
	long    chan struct{} // semaphore of the long runs
	ended   atomic.Int64  // counts those that came to their end
	stalled atomic.Bool   // a run has waited in vain for one to do so
	waiting []*pacer      // for a slice; guarded by cpu.mu
}

// admit counts a job, and returns an error if it is one too many. finish must follow either way. It needs r.mu.
func (r *Runner) admit(j *Job) error {
	u := r.users[j.User]
	if u == nil {
		u = &user{name: j.User, running: make(chan struct{}, maxUserRunning), long: make(chan struct{}, r.cpu.longRunsPerUser())}
		r.users[j.User] = u
	}
	j.user = u
	u.jobs++
	all := r.jobs.Add(1)
	switch {
	case u.jobs > maxUserJobs:
		return busy("%d scripts of user %q are waiting, this router's maximum: send less at once", maxUserJobs, u.name)
	case all > maxJobs:
		return busy("%d scripts are waiting, this router's maximum: send less at once", maxJobs)
	}
	return nil
}

// dismiss undoes admit. It needs r.mu.
func (r *Runner) dismiss(j *Job) {
	r.jobs.Add(-1)
	j.user.jobs--
	if j.user.jobs == 0 && len(r.users) > maxIdleUsers {
		delete(r.users, j.User)
	}
}

// takeSlot waits for a run slot, and reports whether it got one in time.
func (r *Runner) takeSlot(u *user, until time.Time) bool {
	if !acquire(u.running, until) {
		return false
	}
	if !acquire(r.running, until) {
		<-u.running
		return false
	}
	return true
}

func (r *Runner) freeSlot(u *user) {
	<-r.running
	<-u.running
}

func acquire(semaphore chan struct{}, until time.Time) bool {
	select {
	case semaphore <- struct{}{}:
		return true
	default:
	}
	select {
	case semaphore <- struct{}{}:
		return true
	case <-time.After(time.Until(until)):
		return false
	}
}

// runPaced calls a function of a job in a run slot.
func (r *Runner) runPaced(ctx context.Context, tx *Tx, j *Job, run func(context.Context, *Tx) error) (err error) {
	if !r.takeSlot(j.user, tx.lastStart) {
		return errLate
	}
	defer r.freeSlot(j.user)
	tx.pacer = pacer{cpu: &r.cpu, user: j.user, done: ctx.Done(), since: time.Now()}
	if !tx.trial.active {
		tx.pacer.payer = j.Payer
	}
	defer func() { tx.pacer.end(err) }()
	return run(ctx, tx)
}
