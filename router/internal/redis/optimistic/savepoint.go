package optimistic

import "slices"

// savepoint is what one command of a job has overwritten. Savepoints do not nest.
type savepoint struct {
	open    bool
	entries []entry // oldest first
	nodes   nodeUndo
	renames int
}

// Atomically undoes the writes of f if it fails. f must not run a batch or a Txn.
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

// returnToSavepoint leaves the keys that were read among those that the commit compares, since they
// decided the failure.
func (tx *Tx) returnToSavepoint() error {
	tx.nodes.restore(tx.savepoint.nodes)
	tx.dropRenames(tx.savepoint.renames)
	for _, e := range slices.Backward(tx.savepoint.entries) {
		if e.blind && !e.written { // it was not used before
			tx.forget(e.key)
		} else if err := tx.store(e); err != nil {
			return err
		}
	}
	return nil
}
