package bulk

import (
	"context"
	"errors"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// interruptDelay bounds how late an [Interruptible] reader notices the end of its context.
const interruptDelay = 100 * time.Millisecond

// Interruptible wraps a reader so that reads fail once ctx ends, even if they wait for a terminal or a pipe.
//
// Such a read cannot be canceled, and if it were abandoned, it would take the input that is meant for the next
// reader, such as ssh. So it begins only when there is input.
func Interruptible(ctx context.Context, source io.Reader) io.Reader {
	return interruptible{ctx, source}
}

type interruptible struct {
	ctx    context.Context
	source io.Reader
}

func (r interruptible) Read(p []byte) (int, error) {
	for r.ctx.Err() == nil {
		if f, ok := r.source.(*os.File); !ok || !staysSilent(f, interruptDelay) {
			return r.source.Read(p)
		}
	}
	return 0, context.Cause(r.ctx)
}

// staysSilent waits a limited time for a file to become readable, and reports whether a read would still block. It
// leaves errors to that read. It calls select, because macOS cannot poll a terminal.
func staysSilent(f *os.File, limit time.Duration) (silent bool) {
	conn, err := f.SyscallConn()
	if err != nil {
		return false
	}
	_ = conn.Control(func(fd uintptr) {
		if fd >= unix.FD_SETSIZE {
			return
		}
		var readable unix.FdSet
		readable.Set(int(fd))
		timeout := unix.NsecToTimeval(limit.Nanoseconds())
		n, err := unix.Select(int(fd)+1, &readable, nil, nil, &timeout)
		silent = errors.Is(err, unix.EINTR) || (err == nil && n == 0)
	})
	return silent
}
