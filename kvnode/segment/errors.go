package segment

import (
	"errors"
	"fmt"
	"syscall"
)

var (
	// ErrFull means that nothing was written, because the budget or the file system is full. The
	// same frames may be written again when there is room.
	ErrFull = errors.New("the raft log is full")

	// ErrVanished means that files were removed under a running store, and the log is not yet in new
	// ones. The store keeps running, but after a crash its replicas would have to rejoin with new IDs.
	ErrVanished = errors.New("the raft log cannot be written again")

	// ErrNewerFormat says that a newer version wrote this.
	ErrNewerFormat = errors.New("written by a newer version of miruvor")

	// ErrInUse says that another process has the directory.
	ErrInUse = errors.New("the raft log directory is in use")

	// ErrTooSmall says that the file system could not hold the log.
	ErrTooSmall = errors.New("the file system is too small for the raft log")

	// ErrInMemory says that a log that belongs on a disk would lie in memory.
	ErrInMemory = errors.New("the raft log would not outlive a loss of power")
)

// damage explains why files are invalid. It does not stop the store: the affected replicas
// rejoin with new IDs.
type damage struct{ reason string }

func (d *damage) Error() string { return d.reason }

func damaged(format string, args ...any) error {
	return &damage{fmt.Sprintf(format, args...)}
}

// noSpace tells a full file system from a failing one.
func noSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EFBIG)
}
