package rocks

// Recycle is a step of gcLoop.
func (e *Engine) Recycle() (bool, error) { return e.recycle() }

// LatestSequence returns RocksDB's sequence number.
func (e *Engine) LatestSequence() uint64 { return e.db.GetLatestSequenceNumber() }
