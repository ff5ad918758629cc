package optimistic

import (
	"slices"

	"github.com/miruvor/miruvor/internal/budget"
)

// Changes to a Tx can be undone at three levels: returnToSavepoint undoes one command, rollBack undoes one job, and
// restart discards the whole attempt.

// begin prepares the Tx for a run of the job.
func (tx *Tx) begin(j *Job) {
	tx.job = j
	tx.namespace = j.Namespace
	tx.wrote = false
	tx.commitCost = commitCost{}
	tx.large = large{}
	tx.readFailed = false
	tx.ttlFromRead = false
	tx.validated = 0
	tx.listedBefore = tx.listed
	tx.chance.rewind()
	clear(tx.undo)
	clear(tx.nodes.undo)
	clear(tx.nodes.sweeps)
}

// rollBack undoes the current job's changes to keys and collections. The records that the job has read from the
// shards stay in tx.reads.
func (tx *Tx) rollBack() {
	tx.validated = 0
	tx.wide, tx.large = false, large{}
	tx.listed = tx.listedBefore
	tx.nodes.restore(tx.nodes.undo)
	for key, old := range tx.undo {
		e := tx.entries[key]
		tx.size = tx.replacing(&e, &old)
		if old.key != nil {
			tx.entries[key] = old
			continue
		}
		delete(tx.entries, key)
		if !e.blind {
			tx.compared--
		}
	}
	tx.dropRenames(0)
}

// restart empties the Tx for a new attempt after the conflict c.
//
// The error c may carry the records of some keys, for example from the response to the failed commit. restart puts
// them into the Tx, so that the new attempt need not read those keys. A record that does not fit into memory is
// skipped.
func (tx *Tx) restart(c *conflict) {
	tx.reset()
	tx.clock = newClock()
	tx.unconfirmed = tx.unconfirmed && len(c.reused) > 0
	tx.restarted = true
	tx.newlyClaimed = false
	tx.freezeID, tx.fromSnapshot = 0, false
	for i, op := range c.reads {
		_ = tx.addRead(op.GetGet().Key, read{GetResponse: c.answers[i].GetGet(), snapshot: true})
	}
	for key, r := range c.reused {
		_ = tx.addRead([]byte(key), read{GetResponse: r, reused: true})
	}
}

// reset drops the data of the current attempt, and releases its reservation in the memory budget.
func (tx *Tx) reset() {
	tx.runner.config.Budget.Release(budget.Cost(tx.held))
	tx.readBytes = 0
	tx.size = size{}
	tx.accepted = changes{}
	tx.absences = nil
	tx.renames = nil
	tx.nodes = nodes{}
	tx.pages = pageReader{}
	tx.listed, tx.listedBefore = listedRanges{}, listedRanges{}
	tx.dry = dryRuns{}
	tx.wide, tx.large = false, large{}
	tx.predicted = nil
	tx.waited = 0
	tx.held = 0
	tx.compared = 0
	tx.speculative = false
	tx.failed = nil
	tx.job = nil
	tx.grown = tx.grown || len(tx.reads) > maxReusedKeys
	clear(tx.reads)
	clear(tx.entries)
}

// savepoint records what one command of a job has overwritten, so that the command can be undone alone. Savepoints do
// not nest.
type savepoint struct {
	// open is true while a command runs that may have to be undone. Each write then saves the previous state in this
	// savepoint.
	open bool
	// entries is the undo log of the current command. Each write appends the previous state of the key that it
	// changes.
	entries []entry
	// overwritten holds the old bytes of strings that the command has edited in place, as SETRANGE does. The oldest
	// edit comes first.
	overwritten []overwritten
	// nodes holds the previous content of each part of a collection (B+tree node) that the command has changed.
	nodes nodeUndo
	// renames is how many collections the job had renamed when the savepoint was opened. Returning to the savepoint
	// drops all later renames.
	renames int
	// inPieces is large.inPieces before the command. Undone writes must not tie the job to their hash.
	inPieces bool
}

// Atomically calls a function, and undoes the function's writes if it fails. The function must not run a batch or a
// Txn, because those use the same undo mechanism (Tx.savepoint), which cannot be nested.
func (tx *Tx) Atomically(f func() error) error {
	tx.openSavepoint()
	defer tx.closeSavepoint()
	failure := f()
	if failure == nil {
		return nil
	}
	if err := tx.returnToSavepoint(); err != nil {
		return err
	}
	return failure
}

func (tx *Tx) openSavepoint() {
	tx.savepoint = savepoint{open: true, nodes: nodeUndo{}, renames: len(tx.renames), inPieces: tx.large.inPieces}
}

func (tx *Tx) closeSavepoint() { tx.savepoint = savepoint{} }

// returnToSavepoint undoes the writes that a failed command has made since openSavepoint. The command's reads stay in
// the Tx. The commit must still verify them, because the command may have failed on stale data.
func (tx *Tx) returnToSavepoint() error {
	tx.nodes.restore(tx.savepoint.nodes)
	tx.dropRenames(tx.savepoint.renames)
	for _, o := range slices.Backward(tx.savepoint.overwritten) {
		copy(o.place, o.was)
	}
	for _, e := range slices.Backward(tx.savepoint.entries) {
		// Make the next edit copy the restored value instead of changing it in place. The failed command may have
		// handed out a reference to that value.
		e.ownsValue = false
		// If no job had read or written the key before this write, remove the key from the Tx altogether.
		if e.blind && !e.written {
			tx.forget(e.key)
		} else if err := tx.store(e); err != nil {
			return err
		}
	}
	// The keys that the command has read stay, and may need pieces by themselves.
	tx.large.inPieces = tx.savepoint.inPieces || (tx.large.inPieces && tx.check(len(tx.entries), tx.size) != nil)
	return nil
}

// forget removes a key from the Tx, as if no job had used it. It is called to undo a write that was the key's first
// use. The key was never read, so there is no earlier state to restore.
func (tx *Tx) forget(key []byte) {
	e := tx.entries[string(key)]
	tx.size = tx.replacing(&e, &entry{})
	delete(tx.undo, string(key))
	tx.mu.Lock()
	defer tx.mu.Unlock()
	delete(tx.entries, string(key))
}
