package client

import "golang.org/x/sys/unix"

// clockIsUnsynchronized asks the kernel whether a service such as NTP keeps its clock right. Without modes, the call
// only reads. A sandbox that refuses it yields false.
func clockIsUnsynchronized() bool {
	var clock unix.Timex
	_, err := unix.Adjtimex(&clock)
	return err == nil && clock.Status&unix.STA_UNSYNC != 0
}
