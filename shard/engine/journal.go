package engine

// The journal holds records that recent batches have written in addition to their keys. A shard uses the journal for
// the log entries that the shard has applied (R60). A record is as durable as its batch, but belongs to no space. The
// engine discards old records.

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
	// ReadJournal returns a record that covers the given index, and perhaps further records that follow without a
	// gap. It returns nothing if the record for the index was discarded or is damaged. The call may take seconds.
	ReadJournal(s JournalStream, index uint64) ([][]byte, error)
	// HoldJournal tells the engine to keep the journal records from before it was opened, for at least another 10 s.
	// The call never blocks.
	HoldJournal()
}
