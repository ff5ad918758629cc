package engine

// Besides its puts and deletes, a batch can carry journal records. A shard uses them to keep the log entries that it
// has applied (R60). A journal record is as durable as its batch, but belongs to no space. The engine discards old
// records.

// JournalStream identifies the journal records of one generation of one shard.
type JournalStream struct {
	Shard      uint64
	Generation uint32
}

// JournalKey says which log entries a journal record holds: those from index First to Last, in one generation of one
// shard. The index ranges of different records may overlap, and may leave gaps.
type JournalKey struct {
	JournalStream
	First, Last uint64
}

// Covers reports whether the journal record with the key k holds the log entry with the given index. The argument s
// says to which shard and generation the entry belongs.
func (k JournalKey) Covers(s JournalStream, index uint64) bool {
	return k.JournalStream == s && k.First <= index && index <= k.Last
}

// Journal reads the records that Batch.Journal has written.
type Journal interface {
	// ReadJournal returns a record that covers the given index, and perhaps further records that follow without a
	// gap. It returns nothing if the record for the index was discarded or is damaged. The call may take seconds.
	ReadJournal(s JournalStream, index uint64) ([][]byte, error)
	// HoldJournal keeps the journal records from before the last restart for at least another 10 s. Call it while the
	// recovery of a shard may still need them. It never blocks.
	HoldJournal()
}
