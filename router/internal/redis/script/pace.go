package script

import "time"

// Pacer shares the CPU among running scripts.
type Pacer interface {
	// Pace is called after about every tenth of a millisecond of computing. It may wait, but must return once the
	// given channel is closed or the script's context has ended. An error aborts the script.
	Pace(stop <-chan struct{}) error
	// Blocked lets other scripts use this script's share of the CPU while it waits for something else, such as
	// memory. It calls the given function, which does the waiting.
	Blocked(wait func())
	// Computed returns a clock that stands still while the script waits, for example for a store. The time limit
	// applies to this clock. Without a Pacer, it applies to the elapsed time.
	Computed() time.Duration
}

// step records that the script has done about this many instructions' worth of work. At regular intervals it calls
// the Pacer, which may pause or abort the script.
func (s *state) step(steps int) {
	s.steps += steps
	if s.steps >= stepsPerPace {
		s.pace()
	}
	if s.checksTime.Load() {
		s.checkTime()
	}
}

// checkTime stops a script that has used up its time (X47). Otherwise it sets the timer to the rest.
func (s *state) checkTime() {
	s.checksTime.Store(false)
	limit, refusal := s.engine.cfg.Timeout, s.engine.errTimeout
	if s.req.Wide != nil && s.req.Wide() {
		limit, refusal = wideTimeouts*limit, s.engine.errWideTimeout
	}
	used := time.Since(s.began)
	if s.req.Pacer != nil {
		used = s.req.Pacer.Computed() - s.computedBefore
	}
	if used >= limit {
		s.stop(refusal)
		return
	}
	s.timeLimit.Reset(limit - used)
}

func (s *state) pace() {
	s.limitLoad()
	s.steps = 0
	if s.req.Pacer == nil {
		return
	}
	if err := s.req.Pacer.Pace(s.stopped.Done()); err != nil {
		s.stop(err)
	}
}

// becomeLarge waits until the script is allowed to hold more than smallRunBytes of memory. If the script is killed or
// cancelled meanwhile, becomeLarge aborts it.
func (s *state) becomeLarge() {
	wait := func() {
		for freed := s.engine.largeRuns.take(s.req.Owner); freed != nil; freed = s.engine.largeRuns.take(s.req.Owner) {
			select {
			case <-freed:
			case <-s.done:
				return
			case <-s.stopped.Done():
				return
			}
		}
		s.large = true
	}
	if s.req.Pacer == nil {
		wait()
	} else {
		s.req.Pacer.Blocked(wait)
	}
	s.poll()
}
