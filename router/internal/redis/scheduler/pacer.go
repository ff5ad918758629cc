package scheduler

import "time"

// Payer is charged for the time that a run computes.
type Payer interface {
	// ChargeTime is called during the run, with whole milliseconds. It must not block.
	ChargeTime(time.Duration)
}

// Pacer measures how long one run computes, and makes the run wait when it is another run's turn (X27). The
// goroutine of the run owns it, and must not copy it after the first call of Pace.
//
// A run starts as a short run, which never waits. After longAfter of computing it becomes a long run. It then
// acquires one of its user's permits, which it holds until it ends, and computes only during time slices.
// While all permits of a user are taken, that user's short runs need time slices too, because they may be
// the beginnings of further endless scripts.
//
// The time between Pause and Resume does not count, and the run holds no time slice meanwhile.
type Pacer struct {
	scheduler *Scheduler
	user      *User
	// payer is charged for the time of the run. It may be nil.
	payer Payer
	// done is closed when the run is cancelled.
	done <-chan struct{}

	// resumedAt is when the run started, or last resumed after a wait.
	resumedAt time.Time
	// computed is the time that the run has spent computing before it last resumed.
	computed time.Duration
	// charged is the part of the run's computing time for which the payer has been charged.
	charged time.Duration
	// work is the total that was passed to AddWork, plus paceWork for each call of Pace.
	work int
	// hasPermit is true while the run holds one of its user's long-run permits.
	hasPermit bool
	// hasSlice is true while the run holds a time slice.
	hasSlice bool
	// granted is closed when the run gets the time slice for which it has queued.
	granted chan struct{}
}

// Pace must be called after about every tenth of a millisecond of computing. It may wait for a long-run permit or a
// time slice, but returns nil as soon as the given channel is closed or the run is cancelled. It returns an error if
// the user has too many long runs, and the run must then end.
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

// mayContinue reports whether the run may go on computing without a new time slice.
func (p *Pacer) mayContinue() bool {
	elapsed := time.Since(p.resumedAt)
	if p.hasSlice {
		return elapsed < sliceTime
	}
	return p.computed+elapsed < longAfter && len(p.user.permits) < cap(p.user.permits)
}

// acquirePermit waits for one of the user's long-run permits. It fails if none of the user's long runs finishes
// within maxStall, and later runs then fail without waiting. If the run is cancelled, it returns nil
// without a permit.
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

// AddWork records work (C11) that the run has done in operations on collections. A run is charged for its time
// only once its work has reached MinChargedWork.
func (p *Pacer) AddWork(work int) { p.work += work }

// Pause must be called before the run waits for anything, such as a read. It releases the run's time slice,
// and charges the payer for the whole milliseconds that the run has computed so far.
func (p *Pacer) Pause() {
	elapsed := time.Since(p.resumedAt)
	p.computed += elapsed
	if p.hasSlice {
		p.hasSlice = false
		p.scheduler.cpu.release(p.user, elapsed)
	}
	if due := (p.computed - p.charged).Truncate(time.Millisecond); due > 0 && p.work >= MinChargedWork && p.payer != nil {
		p.payer.ChargeTime(due)
		p.charged += due
	}
}

// Resume must be called when the wait after Pause is over. It does not block: a long run gets its next time
// slice in Pace.
func (p *Pacer) Resume() { p.resumedAt = time.Now() }

// End releases the time slice, the long-run permit and the run slot of a run. The argument is the error that the run
// has returned.
func (p *Pacer) End(err error) {
	// Each call of Pace adds paceWork. A run with less work than that has never called Pace, so it has no time slice
	// to release. It is not charged either.
	if p.work >= paceWork {
		p.Pause()
	}
	if p.hasPermit {
		p.releasePermit(err == nil)
	}
	p.scheduler.freeRunSlot(p.user)
}

// releasePermit returns the run's long-run permit to its user. It also tells the runs that wait for a permit that the
// user's long runs make progress. A run that has failed, for example at its time limit, counts as progress only if it
// was the user's last long run.
func (p *Pacer) releasePermit(succeeded bool) {
	u := p.user
	<-u.permits
	if succeeded || len(u.permits) == 0 {
		u.progress.Add(1)
		u.stalled.Store(false)
	}
}
