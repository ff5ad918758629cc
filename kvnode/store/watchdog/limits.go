package watchdog

import "time"

// All values but the interval are numbers of checks.
const (
	interval = 50 * time.Millisecond
	// A step of hungChecks (2.5 s) hangs. That leaves time for a failed transfer and an election, so
	// that writes resume within 5 s. Other stores are warned after a second.
	hungChecks, hungWarningChecks = 50, 20
	// A write of slowChecks (100 to 150 ms) is slow. So is the disk if such writes follow each other
	// for hungChecks, at most maxStreakGapChecks apart.
	slowChecks, maxStreakGapChecks = 2, 10
	// These say how long a state outlasts its evidence. A disk that has hung counts as slow afterwards.
	// Warnings last longer than verdicts, so that disks which recover together move no leader.
	hungVerdictLasts, hungWarningLasts = hungChecks + 5, 70
	slowVerdictLasts, slowWarningLasts = 200, 250
	// All threads are examined once a second. That is less than the lead of a warning over a verdict.
	backgroundScanChecks = 20
	// A background call moves megabytes and delays no client, so it may take twice as long as a step.
	backgroundAllowanceChecks = hungChecks
)
