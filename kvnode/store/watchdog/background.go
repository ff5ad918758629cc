package watchdog

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/disk/stuckio"
)

// backgroundWatch detects hangs in disk work that does not report its progress to the watchdog: flushes, compactions,
// snapshots and copying for splits. Such work may take arbitrarily long on a healthy disk, so its duration proves
// nothing. Instead, backgroundWatch asks the kernel whether a single system call is stuck. The watchdog's goroutine
// owns this type.
type backgroundWatch struct {
	detector *stuckio.Detector
	checks   int
}

// sample finds the system call that has been stuck longest. It returns the call's age, counted in watchdog checks,
// and a description. Background work is allowed extra time, so backgroundAllowanceChecks is subtracted from the age.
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
