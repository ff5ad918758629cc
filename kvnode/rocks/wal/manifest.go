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

// manifest is what RocksDB's MANIFEST file says about the logs.
type manifest struct {
	minLog     uint64            // logs with a lower number are obsolete
	familyLogs map[uint64]uint64 // the oldest log that each column family needs
	// flushedAt has the numbers of the logs that were started by a flush which has since completed. A flush syncs all
	// earlier logs before it is recorded.
	flushedAt map[uint64]bool
	// flushedUpTo is the highest sequence number that a flush has written. All commits up to this number were synced.
	flushedUpTo uint64
	// ingested has the sequence number of each table whose entries all share one number. Releases up to 0.2 ingest
	// tables over deleted keys, which uses up a sequence number without a log record.
	ingested map[uint64]bool
	// summarized is the highest sequence number in the tables that are older than this MANIFEST. A MANIFEST begins
	// with a summary of those tables, which does not say how they were created.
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

// firstLive is the lowest log number that RocksDB replays.
func (m *manifest) firstLive() uint64 {
	if len(m.familyLogs) == 0 {
		return m.minLog
	}
	return max(m.minLog, slices.Min(slices.Collect(maps.Values(m.familyLogs))))
}

// flushedAfter reports whether a flush has synced the whole of a log.
func (m *manifest) flushedAfter(log uint64) bool {
	for at := range m.flushedAt {
		if at > log {
			return true
		}
	}
	return false
}

// skipIngested advances a sequence number past the numbers that ingested tables have used.
func (m *manifest) skipIngested(next uint64) uint64 {
	for m.ingested[next] {
		next++
	}
	return next
}

// mayBeIngested reports whether a single sequence number that is missing between two logs may belong to an ingested
// table. The summary at the start of a MANIFEST does not show which tables were ingested. If a summarized table
// reaches that number, the number cannot be a commit that a power cut has lost.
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

	tagEndOfTable = 1 // ends the optional fields of a new table
)

// apply adds one record of the manifest.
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
			isChange = true // the summary that begins a manifest lacks this field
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

// addTable parses the fields of a new table, and returns the table's highest sequence number.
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
