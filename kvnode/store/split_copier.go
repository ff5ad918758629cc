package store

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// copier copies the data of splitting shards into the spaces of their children (S8). It copies one shard at a time,
// at a bounded rate.
type copier struct {
	store *Store
	jobs  mailbox[*copyJob]
	queue []*copyJob // owned by the copier's goroutine
}

// copyJob copies the data of one shard into its children. It passes from an applier to the copier and back.
type copyJob struct {
	applier *applier
	copy    fsm.Copy
	// size and expiries are the parent's size and its number of expiry entries. They serve to estimate the progress.
	size     engine.Size
	expiries uint64
	// done is called on the applier when the copy has ended. Any space that it leaves in the field spaces is dropped.
	done func() error

	cancelled   atomic.Bool
	recordsRead atomic.Uint64 // recordsRead counts the keys and the entries of the expiry index that have been read.
	bytesRead   atomic.Uint64

	// The result.
	spaces [fsm.Children]engine.Space
	err    error
}

var errCopyCancelled = errors.New("the copy was cancelled")

// export prepares a job that copies the present contents of a space into the children of a split. The argument wanted
// selects the children.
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

// runOnce is one turn of the loop. It returns the bytes that it has read.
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

// finish turns the job's imports into spaces. After a crash, the next start drops these spaces. An error, such as a
// full disk, fails only the copy and does not stop the store.
func (c *copier) finish(j *copyJob) {
	j.copy.Export.Close() // the export keeps memtables and table files of the parent alive
	for i, importer := range j.copy.To {
		if importer != nil && j.err == nil {
			j.spaces[i], j.err = importer.Finish()
		}
	}
	j.abortImports()
	j.applier.jobs.post(job{task: copyEnded{j}})
}

// close releases a job that will not be finished.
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

// close ends the copies of a store that stops.
func (c *copier) close() {
	for _, j := range append(c.queue, c.jobs.drain(nil)...) {
		j.close()
	}
	c.queue = nil
}

// copiedBytes estimates the progress from the share of records that were read, because only the compressed size of
// the parent is known. The estimate is capped at the bytes actually read. Without the cap it could be too high, since
// a collection counts as one key however many nodes it has.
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
