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

// fadingState is a rating of the disk that fades from hung to slow to good. Each watchdog check decrements both
// counters. The disk is hung while hungLeft is above zero, and otherwise slow while slowLeft is above zero.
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
	// If a read hangs, prolong the warning that tells other stores that this disk is hung. Some reads may hang on any
	// disk. After the leadership has moved, the retry of such a read hangs on the new leader too. The longer warning
	// keeps that leader from handing the leadership straight back.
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
