package script

// Pacer shares the CPU among running scripts.
type Pacer interface {
	// Pace is called after about every tenth of a millisecond of computing. It may wait, but must return once the
	// channel stop is closed or the run's context has ended. An error aborts the run.
	Pace(stop <-chan struct{}) error
	// Blocked calls a function that waits for something other than the CPU.
	Blocked(wait func())
}

// step counts work, and lets the Pacer wait or stop the run.
func (s *state) step(steps int) {
	s.steps += steps
	if s.steps >= stepsPerPace {
		s.pace()
	}
}

func (s *state) pace() {
	s.steps = 0
	if s.req.Pacer == nil {
		return
	}
	if err := s.req.Pacer.Pace(s.stopped.Done()); err != nil {
		s.stop(err)
	}
}

// becomeLarge waits until the run may hold more than smallRunBytes, or must end.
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
