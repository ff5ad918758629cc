package store

import (
	"math"

	"github.com/miruvor/miruvor/internal/ident"
)

// StepDriver lets the simulator and tests run a store's loops one turn at a time, instead of calling Store.Start.
// Each method that runs a turn reports whether the loop had work.
type StepDriver struct{ s *Store }

// StepDriver returns a driver with which the simulator and tests run the store's loops one turn at a time.
func (s *Store) StepDriver() StepDriver { return StepDriver{s} }

// Workers is the number of workers; applier i belongs to worker i.
func (h StepDriver) Workers() int { return len(h.s.workers) }

// WorkerOf returns the index of the worker that runs a shard.
func (h StepDriver) WorkerOf(id ident.ShardID) int { return h.s.workerOf(id).index }

// Tick passes one tick to all workers, after one check of the watchdog.
func (h StepDriver) Tick() {
	h.s.watchdog.Check()
	h.s.tick()
}

// HangSync makes the watchdog see a sync that hangs. The hang ends when the returned function is called, or when the
// state syncer runs a turn.
func (h StepDriver) HangSync() (resume func()) {
	h.s.stateSync.Begin()
	return h.s.stateSync.End
}

// HangWorker makes the watchdog see worker i hang in a turn. The hang ends when the returned function is called, or
// when the worker runs a turn.
func (h StepDriver) HangWorker(i int) (resume func()) {
	h.s.workers[i].turn.Begin()
	return h.s.workers[i].turn.End
}

// Work runs one turn of worker i.
func (h StepDriver) Work(i int) bool {
	return runIfSignaled(h.s.workers[i].inbox.signal, h.s.workers[i].runOnce)
}

// Apply runs one turn of applier i.
func (h StepDriver) Apply(i int) bool {
	return runIfSignaled(h.s.appliers[i].jobs.signal, h.s.appliers[i].runOnce)
}

// Record runs one turn of the recorder.
func (h StepDriver) Record() bool {
	return runIfSignaled(h.s.recorder.records.signal, h.s.recorder.runOnce)
}

// Read runs one turn of a reader. If the readers have no work, it runs one turn of the journal reader.
func (h StepDriver) Read() bool {
	p := h.s.readers
	return runIfSignaled(p.jobs.signal, func() { p.runOnce(nil, &p.steps[0]) }) ||
		runIfSignaled(h.s.journal.requests.signal, h.s.journal.runOnce)
}

// Copy runs one turn of the copier.
func (h StepDriver) Copy() bool {
	return runIfSignaled(h.s.copier.jobs.signal, func() { h.s.copier.runOnce() })
}

// Verify runs one turn of the verifier.
func (h StepDriver) Verify() bool { return runIfSignaled(h.s.Verifier.signal, h.s.Verifier.runOnce) }

// Spill runs one turn of the spiller.
func (h StepDriver) Spill() bool { return runIfSignaled(h.s.spiller.jobs.signal, h.s.spiller.runOnce) }

// Quiesced reports whether the store's replica of a shard is quiesced.
func (h StepDriver) Quiesced(id ident.ShardID) bool {
	r := h.s.workerOf(id).replicas[id]
	return r != nil && r.quiescence.quiesced
}

// Applicable returns the index up to which the store's replica of a shard can apply committed entries. There is such
// a limit only while the replica waits for a sync of the log, for a vote to be recorded, or for a snapshot. Otherwise
// the result is MaxUint64.
func (h StepDriver) Applicable(id ident.ShardID) uint64 {
	w := h.s.workerOf(id)
	if r := w.replicas[id]; r != nil && (w.logs.syncing || len(w.logs.afterSync) > 0 || !r.raft.CanRestart()) {
		return r.raft.Applicable()
	}
	return math.MaxUint64
}

// Sync makes the applied state durable.
func (h StepDriver) Sync() { h.s.syncState() }

// SyncsAtIntervals reports whether the store's settings ask for periodic syncs. No timer runs under a StepDriver, so
// the caller simulates these syncs by calling Sync.
func (h StepDriver) SyncsAtIntervals() bool { return h.s.Durability.rules.Load().every > 0 }

// SyncIfRequested syncs the applied state if a sync has been requested.
func (h StepDriver) SyncIfRequested() bool { return runIfSignaled(h.s.syncNow, h.s.syncState) }

// SyncResponses runs one turn of the response syncer.
func (h StepDriver) SyncResponses() bool {
	return runIfSignaled(h.s.responseSyncer.held.signal, h.s.responseSyncer.runOnce)
}

// ReliesOnLogsOnDisk reports whether this store knows that all stores keep their Raft logs on disk. If so, a step of
// a transaction needs no extra sync before it is answered.
func (h StepDriver) ReliesOnLogsOnDisk() bool { return h.s.Durability.rules.Load().allLogsOnDisk }

// SyncLog runs one turn of the log syncer of worker i.
func (h StepDriver) SyncLog(i int) bool {
	ls := h.s.workers[i].logSyncer
	return runIfSignaled(ls.jobs.signal, ls.runOnce)
}

// Depart starts to transfer leaderships.
func (h StepDriver) Depart() { h.s.depart() }

// Departing reports whether a leadership remains to be transferred.
func (h StepDriver) Departing() bool { return h.s.departing() }

// Crash closes the store's files, as kill -9 would. No request is answered, and the store must
// not be used again.
func (h StepDriver) Crash() {
	for _, w := range h.s.workers {
		w.logs.close()
	}
}

func runIfSignaled(b signal, body func()) bool {
	select {
	case <-b:
		body()
		return true
	default:
		return false
	}
}
