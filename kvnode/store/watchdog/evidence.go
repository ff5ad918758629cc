package watchdog

import (
	"slices"

	"github.com/miruvor/miruvor/proto/peerpb"
)

// diskEvidence derives two disk states from the durations of running steps: the verdict, on which this store acts,
// and the warning, which it sends to other stores. All times are numbers of watchdog checks.
//
// Invariant: the warning is never better than the verdict.
type diskEvidence struct {
	verdict, warning fadingState
	// streak counts the checks for which slow writes have followed each other. The field gapLeft counts down after
	// each slow write, and the streak ends at zero.
	streak, gapLeft int
}

// fadingState holds for how much longer a disk counts as slow and as hung.
type fadingState struct{ slowLeft, hungLeft int }

// add takes the result of one watchdog check: for each Kind, the age of the oldest step that is still running.
func (e *diskEvidence) add(ages [kinds]int64) {
	e.verdict.fade()
	e.warning.fade()
	if e.gapLeft > 0 {
		e.gapLeft--
		e.streak++
	} else {
		e.streak = 0
	}
	if max(ages[ForegroundWrite], ages[BackgroundWrite]) >= slowChecks {
		e.warning.slowLeft = slowWarningLasts
	}
	if ages[ForegroundWrite] >= slowChecks {
		e.gapLeft = maxStreakGapChecks
		if e.streak >= hungChecks {
			e.verdict.slowLeft = slowVerdictLasts
		}
	}
	longest := slices.Max(ages[:])
	if longest >= hungWarningChecks {
		e.warning = fadingState{slowLeft: slowWarningLasts, hungLeft: max(e.warning.hungLeft, hungWarningLasts)}
	}
	// A read may hang because of the request rather than the disk. So warn the other stores for longer: if the
	// retried request hangs at the next leader too, that leader must not be deposed as well.
	if ages[Read] >= hungChecks {
		e.warning.hungLeft = slowVerdictLasts
	}
	if longest >= hungChecks {
		e.verdict = fadingState{slowLeft: slowVerdictLasts, hungLeft: hungVerdictLasts}
	}
}

func (f *fadingState) fade() {
	f.slowLeft = max(f.slowLeft-1, 0)
	f.hungLeft = max(f.hungLeft-1, 0)
}

func (f *fadingState) state() peerpb.DiskState {
	switch {
	case f.hungLeft > 0:
		return Hung
	case f.slowLeft > 0:
		return Slow
	}
	return Good
}
