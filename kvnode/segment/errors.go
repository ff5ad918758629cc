package segment

import (
	"errors"
	"fmt"
	"syscall"
)

var (
	// ErrFull means that nothing was written, because the log files have reached their size limit or the file system
	// is full. The same write may be retried when there is room.
	ErrFull = errors.New("the raft log is full")

	// ErrVanished means that log files were removed while the store was running, and that the log has not yet been
	// written to new files. The store keeps running, but after a crash its replicas would have to rejoin with new
	// IDs.
	ErrVanished = errors.New("the raft log cannot be written again")

	// ErrNewerFormat says that a newer release wrote the log's files or their manifest.
	ErrNewerFormat = errors.New("written by a newer version of miruvor")

	// ErrInUse says that another process has locked the directory.
	ErrInUse = errors.New("the raft log directory is in use")

	// ErrTooSmall says that the file system could not hold the log.
	ErrTooSmall = errors.New("the file system is too small for the raft log")

	// ErrInMemory means that the Raft log must be on a disk, but its directory is on an in-memory file system.
	ErrInMemory = errors.New("the raft log would not outlive a loss of power")
)

// damage is the error for segment files that are corrupt, missing or otherwise invalid. It does not stop the store:
// the affected replicas rejoin with new IDs.
type damage struct{ reason string }

func (d *damage) Error() string { return d.reason }

func damaged(format string, args ...any) error {
	return &damage{fmt.Sprintf(format, args...)}
}

// noSpace reports whether an error means a lack of space, as opposed to a disk failure.
func noSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EFBIG)
}
