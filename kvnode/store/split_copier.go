package store

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// copier is the loop that copies the data of a shard that is being split into the two new shards (S8). It copies one
// shard at a time, at a bounded rate.
type copier struct {
	store *Store
	jobs  mailbox[*copyJob]
	queue []*copyJob // the unfinished copies, oldest first; owned by the copier's goroutine
}

// copyJob copies the data of one shard into its children. It passes from an applier to the copier and back.
type copyJob struct {
	applier *applier
	copy    fsm.Copy
	// size and expiries serve to estimate the progress of the copy. They are the size of the shard being copied, and
	// the number of entries in its index of expiry times.
	size     engine.Size
	expiries uint64
	// done is a callback that runs on the applier when the copy has ended. Afterwards, the applier drops every space
	// in the field "spaces". To keep a space, the callback must set its element to zero.
	done func() error

	cancelled   atomic.Bool
	recordsRead atomic.Uint64 // recordsRead counts the keys and the entries of the expiry index that have been read.
	bytesRead   atomic.Uint64

	// The result of the copy: a new space for each child shard, or an error.
	spaces [fsm.Children]engine.Space
	err    error
}

var errCopyCancelled = errors.New("the copy was cancelled")

// export prepares to copy the present contents of a space into the children of a split. Child i gets its data only if
// wanted[i] is true.
func (a *applier) export(space engine.Space, cut fsm.Cut, wanted [fsm.Children]bool) (*copyJob, error) {
	e := a.store.config.Engine
	view, err := e.View(space)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	it, err := view.Export()
	if err != nil {
		return nil, err
	}
	j := &copyJob{applier: a, copy: fsm.Copy{Export: it, Cut: cut}, size: view.Size()}
	for i := range wanted {
		if !wanted[i] {
			continue
		}
		importer, err := e.Import()
		if err != nil {
			j.close()
			return nil, err
		}
		j.copy.To[i] = importer
	}
	return j, nil
}

func (c *copier) run(ctx context.Context) {
	for c.jobs.signal.wait(ctx) {
		began := time.Now()
		due := time.Duration(c.runOnce()) * time.Second / time.Duration(c.store.config.CopyBytesPerSecond)
		select {
		case <-time.After(due - time.Since(began)):
		case <-ctx.Done():
		}
	}
}

// runOnce copies the next piece of data for the oldest unfinished split. It returns the number of bytes read.
func (c *copier) runOnce() int {
	c.queue = append(c.queue, c.jobs.drain(nil)...)
	if len(c.queue) == 0 || c.store.faulted.Load() {
		return 0
	}
	j := c.queue[0]
	bytes, done := j.step(c.store.config.CopyStepBytes)
	c.store.metrics.splits.copiedBytes.Add(float64(bytes))
	if done {
		c.queue[0] = nil
		c.queue = c.queue[1:]
		c.finish(j)
	}
	if len(c.queue) > 0 {
		c.jobs.signal.notify()
	}
	return bytes
}

func (j *copyJob) step(limit int) (bytes int, done bool) {
	if j.cancelled.Load() {
		j.err = errCopyCancelled
		return 0, true
	}
	bytes, done, j.err = j.copy.Step(limit)
	j.bytesRead.Add(uint64(bytes))
	j.recordsRead.Store(j.copy.Keys + j.copy.Summaries[0].Expiries + j.copy.Summaries[1].Expiries)
	return bytes, done || j.err != nil
}

// finish turns the copied data into one space for each child of the split, and hands j back to the applier. If the
// store crashes before the applier records these spaces, the next start drops them. An error, such as a full disk, is
// saved in j.err and does not stop the store.
func (c *copier) finish(j *copyJob) {
	j.copy.Export.Close() // stop reading the parent, so that its old memtables and table files can be freed
	for i, importer := range j.copy.To {
		if importer != nil && j.err == nil {
			j.spaces[i], j.err = importer.Finish()
		}
	}
	j.abortImports()
	j.applier.jobs.post(job{task: copyEnded{j}})
}

// close frees the resources of an unfinished copy of a shard's data, when the copy is abandoned.
func (j *copyJob) close() {
	j.copy.Export.Close()
	j.abortImports()
}

func (j *copyJob) abortImports() {
	for _, importer := range j.copy.To {
		if importer != nil {
			importer.Abort()
		}
	}
}

// close cancels all unfinished copies. It is called when the store stops.
func (c *copier) close() {
	for _, j := range append(c.queue, c.jobs.drain(nil)...) {
		j.close()
	}
	c.queue = nil
}

// copiedBytes estimates how many bytes of the parent shard have been copied. It multiplies the shard's compressed
// size by the fraction of the records read so far.
//
// The fraction can be too high. A large collection is stored as many records, but j.size.Keys counts it once. So the
// estimate is capped at the bytes actually read.
func (j *copyJob) copiedBytes() uint64 {
	part := float64(j.recordsRead.Load()) / float64(max(1, j.size.Keys+j.expiries))
	return min(uint64(min(1, part)*float64(j.size.Bytes)), j.bytesRead.Load())
}

// copyEnded is the task that hands a finished or failed copyJob back to its applier.
type copyEnded struct{ *copyJob }

func (t copyEnded) execute(a *applier) bool {
	err := t.done()
	for i := 0; i < len(t.spaces) && err == nil; i++ {
		err = a.dropOwned(&t.spaces[i])
	}
	if err != nil {
		a.store.fault("record the copy of a shard", err)
	}
	return err == nil
}
