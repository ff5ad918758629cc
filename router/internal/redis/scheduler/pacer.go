package scheduler

import "time"

// Payer is charged for the CPU time of a job.
type Payer interface {
	// ChargeTime charges CPU time that the job has used, in whole milliseconds. It is called while the job runs, and
	// must not block.
	ChargeTime(time.Duration)
}

// Pacer measures how long one run (one execution of a job) computes, and makes the run wait while other runs get the
// CPU; see X27. The run's goroutine owns the Pacer, and must not copy it after the first call of Pace.
//
// A run starts as a short run, which normally does not wait. After longAfter of computing it becomes a long run. A
// long run computes only during the slices of CPU time that it is granted. It also holds a permit until it ends, and
// each user has only a few permits. While all permits of a user are taken, that user's short runs need time slices
// too, because they may turn out to be endless scripts.
//
// The time between Pause and Resume does not count, and the run holds no time slice meanwhile.
type Pacer struct {
	scheduler *Scheduler
	user      *User
	// payer may be nil.
	payer Payer
	// done is closed when the run is cancelled.
	done <-chan struct{}

	// resumedAt is when the job started to run, or last resumed after a wait.
	resumedAt time.Time
	// computed is how long the job had computed before it last resumed.
	computed time.Duration
	// charged is how much of the job's computing time has already been charged to p.payer.
	charged time.Duration
	// The field "work" estimates the job's CPU cost without using a clock. AddWork and Pace increase it. While the
	// estimate is below MinChargedWork, the job's time is not charged to the user's quota.
	work      int
	hasPermit bool
	hasSlice  bool
	// granted is closed when the waiting job gets its slice.
	granted chan struct{}
}

// Pace makes a running job wait for its turn on the CPU. The job must call Pace about ten times per millisecond of
// computing. Pace stops waiting and returns nil if the given channel is closed or the job is cancelled. It returns an
// error if the user has too many long-running jobs. The calling job must then end.
func (p *Pacer) Pace(stop <-chan struct{}) error {
	p.work += paceWork
	if p.mayContinue() {
		return nil
	}
	p.Pause()
	defer p.Resume()
	if !p.hasPermit && p.computed >= longAfter {
		if err := p.acquirePermit(stop); err != nil || !p.hasPermit {
			return err
		}
	}
	p.hasSlice = p.scheduler.cpu.acquire(p, stop)
	return nil
}

func (p *Pacer) mayContinue() bool {
	elapsed := time.Since(p.resumedAt)
	if p.hasSlice {
		return elapsed < sliceTime
	}
	return p.computed+elapsed < longAfter && len(p.user.permits) < cap(p.user.permits)
}

// acquirePermit waits for one of the user's few permits. If no permit holder succeeds within maxStall, the method marks
// the user as stalled and returns an error. For a stalled user, it returns the error instead of waiting.
//
// If the waiting job is cancelled, the method returns nil and leaves p.hasPermit false.
func (p *Pacer) acquirePermit(stop <-chan struct{}) error {
	u := p.user
	select {
	case u.permits <- struct{}{}:
		p.hasPermit = true
		return nil
	default:
	}
	for !u.stalled.Load() {
		progress := u.progress.Load()
		select {
		case u.permits <- struct{}{}:
			p.hasPermit = true
			return nil
		case <-stop:
			return nil
		case <-p.done:
			return nil
		case <-time.After(maxStall):
			u.stalled.Store(u.progress.Load() == progress)
		}
	}
	return busy("user %q has %d long scripts running on this router, its maximum, and they do not end; nothing was written: send less at once, or use SCRIPT KILL",
		u.name, cap(u.permits))
}

// Computed returns how long the run has computed, without its waits.
func (p *Pacer) Computed() time.Duration { return p.computed + time.Since(p.resumedAt) }

// AddWork adds the estimated CPU cost of ops on collections (C11) to the job's total. The user's quota is charged for
// the job's time only once that total has reached MinChargedWork.
func (p *Pacer) AddWork(work int) { p.work += work }

// Pause must be called before the job waits for anything, such as a read. It gives up the job's slice of CPU time.
// Once the job's estimated cost has reached MinChargedWork, Pause also charges the computing time to p.payer, in
// whole milliseconds.
func (p *Pacer) Pause() {
	elapsed := time.Since(p.resumedAt)
	p.computed += elapsed
	if p.hasSlice {
		p.hasSlice = false
		p.scheduler.cpu.release(elapsed)
	}
	if due := (p.computed - p.charged).Truncate(time.Millisecond); due > 0 && p.work >= MinChargedWork && p.payer != nil {
		p.payer.ChargeTime(due)
		p.charged += due
	}
}

// Resume restarts the measurement of computing time after Pause. It does not block. If the job must wait for its turn
// on the CPU, it does so in its next call of Pace.
func (p *Pacer) Resume() { p.resumedAt = time.Now() }

// End must be called when a job has finished running, with the error that the job has returned. It releases the job's
// slice of CPU time, and stops counting the job against the limits on running and long-running jobs.
func (p *Pacer) End(err error) {
	// Release the job's slice, and charge its user. Skip that for a job so short that it never called Pace, because it
	// has no slice and owes nothing.
	if p.work >= paceWork {
		p.Pause()
	}
	if p.hasPermit {
		p.releasePermit(err == nil)
	}
	p.scheduler.freeRunSlot(p.user)
}

// releasePermit gives back the permit. It also records progress if the job has succeeded, or if all the user's permits
// are now free. Jobs that wait for a permit give up if they see no progress within maxStall.
func (p *Pacer) releasePermit(succeeded bool) {
	u := p.user
	<-u.permits
	if succeeded || len(u.permits) == 0 {
		u.progress.Add(1)
		u.stalled.Store(false)
	}
}
