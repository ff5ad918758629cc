package watchdog

import "time"

// All values but the interval are numbers of checks.
const (
	interval = 50 * time.Millisecond
	// A step counts as hung after hungChecks (2.5 s). That leaves time for a failed leader transfer and an election,
	// so that writes resume within 5 s. Other stores are warned after hungWarningChecks, one second.
	hungChecks, hungWarningChecks = 50, 20
	// A write that lasts slowChecks (100 to 150 ms) is slow. The disk is slow if such writes follow each other for
	// hungChecks, at most maxStreakGapChecks apart.
	slowChecks, maxStreakGapChecks = 2, 10
	// These say how long a disk still counts as hung or slow after the last evidence. A disk that has hung counts as
	// slow afterwards. The warning to other stores outlasts the store's own verdict, so that no leader moves when
	// several disks recover together.
	hungVerdictLasts, hungWarningLasts = hungChecks + 5, 70
	slowVerdictLasts, slowWarningLasts = 200, 250
	// All threads are examined once a second. That is less than the time from warning other stores of a hang to
	// acting on it.
	backgroundScanChecks = 20
	// A background call moves megabytes and delays no client, so it may take twice as long as a step.
	backgroundAllowanceChecks = hungChecks
)
