package optimistic

import (
	"slices"

	"github.com/miruvor/miruvor/internal/budget"
)

// The work on a Tx can be undone at three levels: a command returns to its savepoint, a job is rolled back, and an
// attempt restarts.

// begin prepares the Tx for a run of the job.
func (tx *Tx) begin(j *Job) {
	tx.job, tx.first, tx.Found = j, nil, nil
	tx.namespace = j.Namespace
	if j.oneHash {
		tx.first = j.Keys[0]
	}
	tx.wrote = false
	tx.commitCost = commitCost{}
	tx.readFailed = false
	tx.ttlFromRead = false
	tx.validated = 0
	tx.example.Reset()
	clear(tx.undo)
	clear(tx.nodes.undo)
	clear(tx.nodes.sweeps)
}

// rollBack restores the entries and nodes to their state before the current job. The records that the job has fetched
// stay in tx.reads.
func (tx *Tx) rollBack() {
	tx.validated = 0
	tx.wide = false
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

// restart empties the Tx for a new attempt, and adds the records that the conflict carries. A record that does not
// fit into memory is dropped, and Tx.load reads its key again.
func (tx *Tx) restart(c *conflict) {
	tx.reset()
	tx.clock = newClock()
	tx.confined = tx.confined || c.confine
	tx.unconfirmed = tx.unconfirmed && len(c.reused) > 0
	tx.restarted = true
	tx.newlyClaimed = false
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
	tx.renames = nil
	tx.nodes = nodes{}
	tx.pages = pageReader{}
	tx.wide = false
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
	// open is true while writes are being recorded.
	open bool
	// entries holds the state of a key before each write, oldest first.
	entries []entry
	// overwritten holds the bytes that each edit in place has replaced, oldest first.
	overwritten []overwritten
	// nodes holds the previous content of each node that the command has changed.
	nodes nodeUndo
	// renames is the number of renames that the job had made before the command.
	renames int
}

// Atomically calls a function, and undoes the function's writes if it fails. The function must not run a batch or a
// Txn, because those use the Tx's only savepoint themselves.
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
	tx.savepoint = savepoint{open: true, nodes: nodeUndo{}, renames: len(tx.renames)}
}

func (tx *Tx) closeSavepoint() { tx.savepoint = savepoint{} }

// returnToSavepoint undoes the writes since openSavepoint. The commit still compares the keys that were read
// meanwhile, because the command's failure depends on their values.
func (tx *Tx) returnToSavepoint() error {
	tx.nodes.restore(tx.savepoint.nodes)
	tx.dropRenames(tx.savepoint.renames)
	for _, o := range slices.Backward(tx.savepoint.overwritten) {
		copy(o.place, o.was)
	}
	for _, e := range slices.Backward(tx.savepoint.entries) {
		e.ownsValue = false // The command may have shared the value since this entry was saved.
		// An entry that was neither read nor written stands for a key that was unused before this write.
		if e.blind && !e.written {
			tx.forget(e.key)
		} else if err := tx.store(e); err != nil {
			return err
		}
	}
	return nil
}

// forget removes the entry of a key that the current job has only overwritten, so that the key is unused again.
func (tx *Tx) forget(key []byte) {
	e := tx.entries[string(key)]
	tx.size = tx.replacing(&e, &entry{})
	delete(tx.undo, string(key))
	tx.mu.Lock()
	defer tx.mu.Unlock()
	delete(tx.entries, string(key))
}
