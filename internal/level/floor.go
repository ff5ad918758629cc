package level

import (
	"errors"
	"fmt"
)

// ErrBelowFloor means that this process has met a running cluster below Oldest. The process must exit, and must not
// make the older ones stop (L20).
var ErrBelowFloor = errors.New("stop all processes, install this release everywhere, and start them; " +
	"or first upgrade to " + floorRelease + " and raise the level")

// floorRelease is the first release that supports Oldest.
const floorRelease = "1.0.0-rc.4"

// CheckPeer returns ErrBelowFloor if the named process does not support Oldest. "newest" is the highest feature level
// that it supports.
func CheckPeer(process string, newest Level) error {
	if newest >= Oldest {
		return nil
	}
	return fmt.Errorf("%s supports only feature level %d, and this release needs %d: %w", process, newest, Oldest, ErrBelowFloor)
}

// CheckCluster returns ErrBelowFloor if a placement driver serves a cluster below Oldest. Only one of an earlier release does.
func CheckCluster(reached Level) error {
	if reached >= Oldest {
		return nil
	}
	return fmt.Errorf("the cluster runs at feature level %d, and this release needs %d: %w", reached, Oldest, ErrBelowFloor)
}
