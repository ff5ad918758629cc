package rocks

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/kvnode/rocks/wal"
	"github.com/miruvor/miruvor/shard/engine"
)

// journalWriter is the part of a batch that writes records of the journal.
type journalWriter struct {
	end          int    // end is the offset in the encoded batch at which the last journal record ends.
	record, blob []byte // reusable buffers
}

// Journal adds a record that reaches the write-ahead log, but no memtable and no table file.
func (b *batch) Journal(key engine.JournalKey, parts [][]byte) {
	j := &b.journal
	j.record = j.record[:0]
	for _, part := range parts {
		j.record = append(j.record, part...)
	}
	j.blob = wal.AppendJournal(j.blob[:0], key, j.record, b.image.Data()[max(j.end, wal.BatchHeaderBytes):])
	b.image.PutLogData(j.blob)
	j.end = len(b.image.Data())
	if cap(j.record) > maxJournalScratchBytes {
		j.record, j.blob = nil, nil
	}
}

// journalIndex finds journal records in the write-ahead logs, live or archived. Only a recovery reads the journal,
// and a recovery needs the newest records. Writes therefore maintain no index. Instead, a read scans the logs from
// the newest backwards until it finds its record. The positions found on the way are remembered for the reads of
// other shards.
type journalIndex struct {
	dir string

	mu       sync.Mutex // serializes the reads of the journal, and blocks nothing else
	logs     map[string]*logIndex
	lastRead time.Time
}

// logIndex locates the journal records in the part of one write-ahead log that has been scanned so far.
type logIndex struct {
	scanned int64
	spans   map[engine.JournalStream][]journalSpan
}

// journalSpan is a byte range of a write-ahead log in which one JournalStream has records with consecutive indexes.
type journalSpan struct {
	first, last uint64
	from, to    int64
}

// ReadJournal implements engine.Journal. A log that cannot be read does not hide the others.
func (x *journalIndex) ReadJournal(s engine.JournalStream, index uint64) ([][]byte, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	logs := listWALs(x.dir)
	x.keepOnly(logs)
	x.lastRead = time.Now()
	var failure error
	for _, l := range logs {
		records, err := x.logs[l.name].read(l, s, index)
		if errors.Is(err, os.ErrNotExist) { // the log has just been archived or deleted
			l.path = filepath.Join(x.dir, archiveDir, l.name)
			records, err = x.logs[l.name].read(l, s, index)
		}
		if len(records) > 0 {
			return records, nil
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			failure = fmt.Errorf("rocks: read the journal: %w", err)
		}
	}
	return nil, failure
}

// keepOnly drops the indexes of logs that are gone, and adds an empty index for each new log.
func (x *journalIndex) keepOnly(logs []walFile) {
	next := make(map[string]*logIndex, len(logs))
	for _, l := range logs {
		next[l.name] = cmp.Or(x.logs[l.name], &logIndex{spans: map[engine.JournalStream][]journalSpan{}})
	}
	x.logs = next
}

// expire frees the index if the journal has not been read for journalIndexLife.
func (x *journalIndex) expire() {
	if !x.mu.TryLock() {
		return
	}
	defer x.mu.Unlock()
	if time.Since(x.lastRead) > journalIndexLife {
		x.logs = nil
	}
}

// read returns a stream's records from the given index on. It reads them from the newest journalSpan that contains
// that index.
func (x *logIndex) read(l walFile, s engine.JournalStream, index uint64) (records [][]byte, err error) {
	if x.scanned < int64(l.bytes) {
		x.scanned, err = wal.ScanJournal(l.path, x.scanned, math.MaxInt64, x.add)
	}
	for _, span := range slices.Backward(x.spans[s]) {
		if index < span.first || index > span.last {
			continue
		}
		_, err = wal.ScanJournal(l.path, span.from, span.to, func(r *wal.JournalRecord) {
			if !r.Covers(s, index) {
				return
			}
			if data := r.Data(); data != nil {
				records = append(records, data)
				index = r.Last + 1
			}
		})
		break
	}
	return records, err
}

func (x *logIndex) add(r *wal.JournalRecord) {
	spans := x.spans[r.JournalStream]
	if n := len(spans); n > 0 && r.First == spans[n-1].last+1 && r.To-spans[n-1].from <= journalSpanBytes {
		spans[n-1].last, spans[n-1].to = r.Last, r.To
		return
	}
	x.spans[r.JournalStream] = append(spans, journalSpan{r.First, r.Last, r.From, r.To})
}
