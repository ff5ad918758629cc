package backup

import (
	"context"
	"sync"

	"golang.org/x/sync/semaphore"
)

const (
	// uploadBytes bounds the files of a full backup that are being uploaded, which S3 holds in memory.
	uploadBytes = 128 << 20
	// maxUploads bounds their number.
	maxUploads = 8
)

// uploads commits finished data files in the background, while their owner fills the next. One connection to S3 is far
// slower than a scan. The first failure cancels the other commits.
type uploads struct {
	ctx  context.Context
	fail context.CancelCauseFunc
	// room has one unit for each of the limit's bytes. A larger file takes all of it.
	room    *semaphore.Weighted
	limit   int64
	running sync.WaitGroup
}

// newUploads needs a later call of stop.
func newUploads(ctx context.Context, limitBytes int64) *uploads {
	u := &uploads{room: semaphore.NewWeighted(limitBytes), limit: limitBytes}
	u.ctx, u.fail = context.WithCancelCause(ctx)
	return u
}

// start waits for room, and begins to commit the file. After an earlier failure, it abandons the file and returns that error.
func (u *uploads) start(file Writer, size int64) error {
	size = min(max(size, u.limit/maxUploads, 1), u.limit)
	if u.room.Acquire(u.ctx, size) != nil {
		file.Abandon()
		return context.Cause(u.ctx)
	}
	u.running.Go(func() {
		defer u.room.Release(size)
		if err := file.Commit(u.ctx); err != nil {
			u.fail(err)
		}
	})
	return nil
}

// wait returns nil once all files are durable.
func (u *uploads) wait() error {
	u.running.Wait()
	return context.Cause(u.ctx)
}

// stop cancels the commits, and waits for them to end.
func (u *uploads) stop() {
	u.fail(nil)
	u.running.Wait()
}
