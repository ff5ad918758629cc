package mem

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/shard/engine"
)

// maxJournalBytes bounds the total size of the journal's records, not counting the newest one.
const maxJournalBytes = 4 << 20

// journal holds the records of the newest batches, oldest first.
type journal struct {
	records []journalRecord
	bytes   int
}

type journalRecord struct {
	engine.JournalKey
	data     []byte
	sequence uint64 // the sequence number of the batch that wrote the record
}

func (b *batch) Journal(key engine.JournalKey, parts [][]byte) {
	b.journal = append(b.journal, journalRecord{JournalKey: key, data: bytes.Join(parts, nil)})
}

func (j *journal) add(records []journalRecord, sequence uint64) {
	for _, r := range records {
		for j.bytes > maxJournalBytes {
			j.bytes -= len(j.records[0].data)
			j.records[0] = journalRecord{}
			j.records = j.records[1:]
		}
		r.sequence = sequence
		j.records = append(j.records, r)
		j.bytes += len(r.data)
	}
}

// truncate drops the journal records of all batches whose sequence number is above the given one.
func (j *journal) truncate(sequence uint64) {
	for last := len(j.records) - 1; last >= 0 && j.records[last].sequence > sequence; last-- {
		j.bytes -= len(j.records[last].data)
		j.records = j.records[:last]
	}
}

// ReadJournal returns the newest journal record that holds the log entry with the given index.
func (e *Engine) ReadJournal(s engine.JournalStream, index uint64) ([][]byte, error) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if e.dead.Load() {
		return nil, engine.ErrClosed
	}
	for _, r := range slices.Backward(e.disk.journal.records) {
		if r.Covers(s, index) {
			return [][]byte{bytes.Clone(r.data)}, nil
		}
	}
	return nil, nil
}

// HoldJournal does nothing. This engine never deletes journal records because of their age, so it has no deletion to
// postpone.
func (e *Engine) HoldJournal() {}

// LoseJournal discards all journal records. It simulates records that were deleted as too old, or are corrupt.
func (e *Engine) LoseJournal() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.disk.journal = journal{}
}
