package watchdog

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/disk/stuckio"
)

// backgroundWatch lets the watchdog see the work that has no Step: flushes, compactions, snapshots and the copies of
// splits. Such work may take any time, so it counts against the disk only while the kernel shows one of its system
// calls as stuck. The watchdog's loop owns the backgroundWatch.
type backgroundWatch struct {
	detector *stuckio.Detector
	checks   int
}

// sample finds the system call that has been stuck longest. It returns by how many checks the call has exceeded
// backgroundAllowanceChecks, and a description of the call.
func (b *backgroundWatch) sample() (age int64, doing string) {
	wait := b.detector.Check()
	if b.checks%backgroundScanChecks == 0 {
		b.detector.Scan()
	}
	b.checks++
	if wait.Checks <= backgroundAllowanceChecks {
		return 0, ""
	}
	return wait.Checks - backgroundAllowanceChecks, fmt.Sprintf("a %s of %q", wait.Call, wait.File)
}
