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

type journalWriter struct {
	end          int    // end is the offset in the encoded batch at which the last journal record ends.
	record, blob []byte // reusable buffers
}

// Journal adds a journal record to the batch. RocksDB writes the record only to the write-ahead log, never to a
// memtable or a table file.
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

// journalIndex finds journal records in the write-ahead logs, both live and archived.
//
// The index is built on demand, because only the recovery of a shard reads the journal. A recovery needs recent
// records, so a read scans the logs from newest to oldest until it finds its record. The index remembers the records
// seen on the way, which speeds up the reads for other shards.
type journalIndex struct {
	dir string

	mu       sync.Mutex // mu allows one read of the journal at a time. Writes never take this lock.
	logs     map[string]*logIndex
	lastRead time.Time
}

// logIndex locates the journal records in the part of one write-ahead log that has been scanned so far.
type logIndex struct {
	scanned int64
	spans   map[engine.JournalStream][]journalSpan
}

// journalSpan locates journal records of one shard and generation. The records cover the Raft indexes "first" to
// "last" without a gap, and lie between the offsets "from" and "to" of a write-ahead log.
type journalSpan struct {
	first, last uint64
	from, to    int64
}

// ReadJournal implements engine.Journal. It searches the write-ahead logs for the journal record that contains the
// given Raft index, and may return the following records too. If one log file is unreadable, the search continues
// with the others.
func (x *journalIndex) ReadJournal(s engine.JournalStream, index uint64) ([][]byte, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	logs := listWALs(x.dir)
	x.keepOnly(logs)
	x.lastRead = time.Now()
	var failure error
	for _, l := range logs {
		records, err := x.logs[l.name].read(l, s, index)
		if errors.Is(err, os.ErrNotExist) { // If the log is gone, RocksDB may just have moved it to the archive.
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

// keepOnly makes x.logs match the given list of write-ahead logs. It forgets the logs that are gone, and adds an
// empty logIndex for each new log.
func (x *journalIndex) keepOnly(logs []walFile) {
	next := make(map[string]*logIndex, len(logs))
	for _, l := range logs {
		next[l.name] = cmp.Or(x.logs[l.name], &logIndex{spans: map[engine.JournalStream][]journalSpan{}})
	}
	x.logs = next
}

// expire frees the in-memory index of journal records if the journal has not been read for journalIndexLife. The next
// read rebuilds the index.
func (x *journalIndex) expire() {
	if !x.mu.TryLock() {
		return
	}
	defer x.mu.Unlock()
	if time.Since(x.lastRead) > journalIndexLife {
		x.logs = nil
	}
}

// read returns consecutive journal records of one shard and generation from the write-ahead log l. The first record
// is the one that holds the given Raft index.
//
// The log is indexed in sections (spans), and one call reads only one span. If several spans hold the Raft index, the
// newest is used.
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
