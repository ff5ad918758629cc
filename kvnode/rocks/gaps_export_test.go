package rocks

// DeleteInSpare leaves a tombstone in the next spare family, like one that was
// recycled after all its keys had been deleted.
func (e *Engine) DeleteInSpare(key []byte) error {
	e.familiesMu.Lock()
	defer e.familiesMu.Unlock()
	return e.db.DeleteCF(e.options.write, e.spares[0].handle, key)
}
