package wal

import (
	"encoding/binary"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// manifest holds the facts from RocksDB's MANIFEST file that are needed to check the write-ahead logs. It says which
// logs are still needed, and which commits have been flushed to table files.
type manifest struct {
	minLog     uint64            // write-ahead logs with a lower number are obsolete
	familyLogs map[uint64]uint64 // the oldest write-ahead log that each column family needs
	// Each flush of a memtable starts a new write-ahead log. flushedAt holds the new log's number for every completed
	// flush. If it holds n, all logs with numbers below n are synced.
	flushedAt map[uint64]bool
	// flushedUpTo is the highest sequence number that a flush has written. All commits up to this number were synced.
	flushedUpTo uint64
	// ingested holds the sequence numbers that RocksDB may have given to ingested table files. Ingestion bypasses the
	// write-ahead logs, so the logs lack these numbers although no commit was lost. A table counts as ingested if all
	// its entries have the same sequence number.
	//
	// Only Miruvor 0.2 and older let an ingestion use a sequence number.
	ingested map[uint64]bool
	// summarized is the last sequence number from before this MANIFEST file was created. The file has only a summary
	// of that period, which does not say which table files were ingested. So m.ingested may be incomplete up to this
	// number.
	summarized uint64
}

func newManifest() *manifest {
	return &manifest{familyLogs: map[uint64]uint64{}, flushedAt: map[uint64]bool{}, ingested: map[uint64]bool{}}
}

func readManifest(dir string) (*manifest, error) {
	current, err := os.ReadFile(filepath.Join(dir, "CURRENT"))
	if err != nil {
		return nil, err
	}
	m := newManifest()
	_, _, err = readRecords(filepath.Join(dir, strings.TrimSpace(string(current))), m.apply)
	return m, err
}

// firstLive returns the number of the oldest write-ahead log that RocksDB replays when it opens.
func (m *manifest) firstLive() uint64 {
	if len(m.familyLogs) == 0 {
		return m.minLog
	}
	return max(m.minLog, slices.Min(slices.Collect(maps.Values(m.familyLogs))))
}

// flushedAfter reports whether RocksDB has completed a flush since it stopped writing to the given write-ahead log.
// If so, that log is fully synced, because a flush syncs all earlier logs.
func (m *manifest) flushedAfter(log uint64) bool {
	for at := range m.flushedAt {
		if at > log {
			return true
		}
	}
	return false
}

// skipIngested returns the next sequence number to expect in the write-ahead logs, starting from the given one. It
// skips the numbers of ingested table files, because ingestions bypass the logs.
func (m *manifest) skipIngested(next uint64) uint64 {
	for m.ingested[next] {
		next++
	}
	return next
}

// mayBeIngested reports whether a gap in the sequence numbers between two write-ahead logs can be ignored. Ingesting
// a table file can leave a harmless gap of exactly one number.
//
// The MANIFEST does not record ingestions from before its own creation. So the function accepts any gap of one number
// from that period. Commits from that period were synced, so a power failure cannot have caused the gap.
func (m *manifest) mayBeIngested(before, after *logFile) bool {
	return before.ending == endOfFile && before.next > 0 && after.first == before.next+1 && before.next <= m.summarized
}

// Field tags of a manifest record (a VersionEdit).
const (
	tagComparator    = 1
	tagLog           = 2
	tagNextFile      = 3
	tagLastSequence  = 4
	tagCompactCursor = 5
	tagDeletedTable  = 6
	tagPreviousLog   = 9
	tagMinLog        = 10
	tagNewTable      = 103
	tagFamily        = 200
	tagAddFamily     = 201
	tagDropFamily    = 202
	tagMaxFamily     = 203
	tagAtomicGroup   = 300
	tagIgnorableBit  = 1 << 13

	// In a MANIFEST record, the description of a table file has a list of optional fields. tagEndOfTable ends that
	// list.
	tagEndOfTable = 1
)

func (m *manifest) apply(record []byte) error {
	var family, log, lastSequence, largest uint64
	var dropped, addsTable, isChange bool
	f := fields{rest: record}
	for len(f.rest) > 0 {
		switch tag := f.number(); tag {
		case tagFamily:
			family = f.number()
		case tagLog:
			log = f.number()
		case tagMinLog:
			m.minLog = max(m.minLog, f.number())
		case tagDropFamily:
			dropped = true
		case tagNewTable:
			addsTable = true
			inTable := m.addTable(&f)
			largest = max(largest, inTable)
		case tagNextFile:
			// A MANIFEST begins with records that list the existing tables. Later records describe changes, such as a
			// flush. Only the later records have this tag.
			isChange = true
			f.number()
		case tagLastSequence:
			lastSequence = f.number()
		case tagPreviousLog, tagMaxFamily, tagAtomicGroup:
			f.number()
		case tagDeletedTable:
			f.number()
			f.number()
		case tagCompactCursor:
			f.number()
			f.skipString()
		case tagComparator, tagAddFamily:
			f.skipString()
		default:
			if tag&tagIgnorableBit == 0 {
				return fmt.Errorf("%w: manifest field %d", ErrFormat, tag)
			}
			f.skipString()
		}
	}
	if f.short {
		return fmt.Errorf("%w: a manifest record ends inside a field", ErrFormat)
	}
	m.familyLogs[family] = max(m.familyLogs[family], log)
	if dropped {
		delete(m.familyLogs, family)
	}
	if isChange && addsTable && log > 0 {
		m.flushedAt[log] = true
		m.flushedUpTo = max(m.flushedUpTo, largest)
	}
	if !isChange {
		m.summarized = max(m.summarized, lastSequence)
		m.flushedUpTo = max(m.flushedUpTo, lastSequence)
	}
	return nil
}

// addTable parses the part of a MANIFEST record that describes a new table file. It returns the highest sequence
// number in that table.
func (m *manifest) addTable(f *fields) uint64 {
	f.number()     // level
	f.number()     // file number
	f.number()     // size
	f.skipString() // smallest key
	f.skipString() // largest key
	smallest, largest := f.number(), f.number()
	if smallest == largest && largest > 0 {
		m.ingested[largest] = true
	}
	for !f.short && f.number() != tagEndOfTable {
		f.skipString()
	}
	return largest
}

// fields reads varints and length-prefixed strings.
type fields struct {
	rest  []byte
	short bool // a read went past the end
}

func (f *fields) number() uint64 {
	value, n := binary.Uvarint(f.rest)
	if n <= 0 {
		f.rest, f.short = nil, true
		return 0
	}
	f.rest = f.rest[n:]
	return value
}

func (f *fields) skipString() {
	length := f.number()
	if length > uint64(len(f.rest)) {
		f.rest, f.short = nil, true
		return
	}
	f.rest = f.rest[length:]
}
