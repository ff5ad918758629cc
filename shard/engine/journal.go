package engine

// The journal holds records that recent batches have written beside their keys. A shard uses it for the log
// entries that it has applied (R60). A record is as durable as its batch, but belongs to no space, and the
// engine forgets it after a while.

// JournalStream names one series of records.
type JournalStream struct {
	Shard      uint64
	Generation uint32
}

// JournalKey says which indexes of a stream a record covers. The records of a stream may overlap,
// and may leave gaps.
type JournalKey struct {
	JournalStream
	First, Last uint64
}

// Covers reports whether the key includes an index of a stream.
func (k JournalKey) Covers(s JournalStream, index uint64) bool {
	return k.JournalStream == s && k.First <= index && index <= k.Last
}

// Journal reads the records that Batch.Journal has written.
type Journal interface {
	// ReadJournal returns a record that covers index, and perhaps some that continue it without a gap.
	// It returns none if that record is forgotten or damaged. It may take seconds.
	ReadJournal(s JournalStream, index uint64) ([][]byte, error)
	// HoldJournal says that the records from before the engine was opened are still needed. The effect
	// lasts for at least 10 s. It never waits.
	HoldJournal()
}
