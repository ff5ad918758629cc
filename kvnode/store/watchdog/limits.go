package watchdog

import "time"

// All values except the constant interval are numbers of watchdog checks.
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
	// The watchdog looks for stuck system calls in all threads once a second. That is less than the time between
	// warning other stores of a hang and acting on the hang.
	backgroundScanChecks = 20
	// A system call of background work moves megabytes and delays no client. It gets this much extra time, so it
	// counts as hung only after twice as long as a Step.
	backgroundAllowanceChecks = hungChecks
)
