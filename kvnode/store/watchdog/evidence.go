package watchdog

import (
	"slices"

	"github.com/miruvor/miruvor/proto/peerpb"
)

// diskEvidence rates the disk as good, slow or hung, based on how long disk operations take. It measures time by
// counting the watchdog's periodic checks.
//
// It keeps two ratings. The verdict guides this store's own decisions. The warning is sent to other stores, and is
// always at least as bad as the verdict.
type diskEvidence struct {
	verdict, warning fadingState
	// streak is how long the current series of slow writes has lasted, in watchdog checks. The series ends unless
	// another slow write is seen within gapLeft checks.
	streak, gapLeft int
}

// fadingState is a rating of the disk that returns to good over time. The disk counts as hung for the next hungLeft
// watchdog checks, and as slow for the next slowLeft checks.
type fadingState struct{ slowLeft, hungLeft int }

// add updates the disk's ratings with the result of one watchdog check. ages[k] is the age of the oldest unfinished
// operation of Kind k, counted in checks.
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
	// If a read hangs, tell the other stores for longer than usual that this disk is hung. The read itself may be the
	// cause. The leadership then moves away, and the retried read hangs the new leader too. Without the longer
	// warning, that leader would hand the leadership straight back.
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
