package watchdog

import "time"

// The watchdog checks the disk once per "interval". The other constants are durations, given as numbers of checks.
const (
	interval = 50 * time.Millisecond
	// The disk counts as hung once an operation has run for hungChecks (2.5 s). The goal is that client writes resume
	// within 5 s of a hang. That leaves another 2.5 s for a failed leader transfer and an election. Other stores are
	// warned earlier, after hungWarningChecks (1 s).
	hungChecks, hungWarningChecks = 50, 20
	// A write is slow if it takes 100 to 150 ms or more (slowChecks). The disk counts as slow once slow writes have
	// kept occurring for 2.5 s (hungChecks). That time starts over after 0.5 s without a slow write
	// (maxStreakGapChecks).
	slowChecks, maxStreakGapChecks = 2, 10
	// These constants say how long a disk still counts as hung or slow after its last delayed operation. A hung disk
	// counts as slow before it counts as good again.
	//
	// A store rates its disk twice: it acts on the verdict, and sends the warning to other stores. The warning lasts
	// longer, in case several disks recover together. Otherwise a store could think that the others had recovered
	// first, and hand them its leaderships.
	hungVerdictLasts, hungWarningLasts = hungChecks + 5, 70
	slowVerdictLasts, slowWarningLasts = 200, 250
	// backgroundScanChecks is how often the watchdog scans all threads for stuck system calls: once a second. If
	// several disks hang together, their stores thus notice it within a second of each other. That is soon enough for
	// each store to warn the others before any of them gives up its leaderships.
	backgroundScanChecks = 20
	// backgroundAllowanceChecks gives background work, such as compactions, extra time before the disk counts as
	// hung. System calls of such work move megabytes and delay no client. So they may take twice the usual time.
	backgroundAllowanceChecks = hungChecks
)
