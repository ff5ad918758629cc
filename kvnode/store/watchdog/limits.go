package watchdog

import "time"

// The watchdog checks the disk once per "interval". The other constants are durations, given as numbers of checks.
const (
	interval = 50 * time.Millisecond
	// If a disk operation runs for hungWarningChecks (1 s), the store warns the other stores. After hungChecks (2.5
	// s), the disk counts as hung. Client writes should resume within 5 s of a hang. The remaining 2.5 s are enough
	// to try a leader transfer, and to hold an election if the transfer fails.
	hungChecks, hungWarningChecks = 50, 20
	// These constants count watchdog checks, which are 50 ms apart. A write is slow once it has run for slowChecks.
	// The disk counts as slow once a streak of slow writes has lasted 2.5 s. A streak ends after maxStreakGapChecks
	// without a slow write.
	slowChecks, maxStreakGapChecks = 2, 10
	// These constants say for how many watchdog checks a disk still counts as hung or slow after its last delayed
	// operation.
	//
	// The warning lasts longer, in case several disks recover together. Otherwise a store could think that the others
	// had recovered first, and hand them its leaderships.
	hungVerdictLasts, hungWarningLasts = hungChecks + 5, 70
	slowVerdictLasts, slowWarningLasts = 200, 250
	// backgroundScanChecks is the number of watchdog checks between two scans for stuck system calls, and equals one
	// second. So if several disks hang together, all their stores find out within about the same second. Each store
	// can then warn the others before any store gives up its leaderships.
	backgroundScanChecks = 20
	// backgroundAllowanceChecks is extra time for a system call of background work, such as a compaction. It doubles
	// the time after which the disk counts as hung. Such calls get more time because they move megabytes, and no
	// client waits for them.
	backgroundAllowanceChecks = hungChecks
)
