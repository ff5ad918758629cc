package wal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Prefix describes the usable part of a database's write-ahead logs: all commits from the start up to the first
// missing one.
type Prefix struct {
	// Gap describes the first place where commits are missing from the logs, or is "" if there is none. A partly
	// written last record does not count as a gap.
	Gap string

	missing uint64 // the lowest sequence number known to be missing from the logs, or 0 if unknown
	// flushed is true if a completed flush proves that the missing commits had been synced. A flush syncs all earlier
	// write-ahead logs, so any flush of later commits is proof.
	flushed bool
	cuts    []cut // the truncations that Trim will make, oldest log first
	logs    []*logFile
}

// cut is a planned truncation of a write-ahead log file to the given length.
type cut struct {
	path   string
	length int64
}

// logFile describes one write-ahead log file, up to its first corrupt or incomplete record.
type logFile struct {
	path   string
	number uint64
	intact int64 // the length of the intact part, in bytes
	ending ending
	// first and next are the bounds of the log's sequence numbers, as the range [first, next). Both fields are 0 if
	// the log has no commit.
	first, next uint64
}

// Scan reads the write-ahead logs that RocksDB would replay, and finds the first place where commits are missing. It
// changes no file.
func Scan(dir string) (Prefix, error) {
	m, err := readManifest(dir)
	if err != nil {
		return Prefix{}, err
	}
	logs, err := listLogs(dir, m.firstLive())
	if err != nil {
		return Prefix{}, err
	}
	for _, l := range logs {
		if l.intact, l.ending, err = readRecords(l.path, l.addBatch); err != nil {
			return Prefix{}, err
		}
	}
	return findPrefix(m, logs), nil
}

// listLogs lists the write-ahead logs with the given number or a higher one, oldest first.
func listLogs(dir string, from uint64) ([]*logFile, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var logs []*logFile
	for _, entry := range entries {
		digits, isLog := strings.CutSuffix(entry.Name(), ".log")
		if number, err := strconv.ParseUint(digits, 10, 64); isLog && err == nil && number >= from {
			logs = append(logs, &logFile{path: filepath.Join(dir, entry.Name()), number: number})
		}
	}
	slices.SortFunc(logs, func(a, b *logFile) int { return cmp.Compare(a.number, b.number) })
	return logs, nil
}

// addBatch extends the log's range of sequence numbers by one write batch. An encoded batch begins with 8 bytes for
// its first sequence number and 4 bytes for its number of writes.
func (l *logFile) addBatch(batch []byte) error {
	if len(batch) < 12 {
		return fmt.Errorf("%w: a write batch of %d bytes", ErrFormat, len(batch))
	}
	sequence, count := binary.LittleEndian.Uint64(batch), binary.LittleEndian.Uint32(batch[8:])
	if count > 0 { // Ignore an empty batch. RocksDB logs one after it recovers from a torn record.
		l.first, l.next = cmp.Or(l.first, sequence), sequence+uint64(count)
	}
	return nil
}

func findPrefix(m *manifest, logs []*logFile) Prefix {
	p := Prefix{logs: logs}
	if len(logs) > 0 && logs[0].number > m.firstLive() && m.flushedAt[logs[0].number] {
		p.Gap, p.flushed = "the log before "+filepath.Base(logs[0].path)+" is missing", true
		p.discard(logs)
		return p
	}
	for i, l := range logs {
		// Check whether commits are missing before this log. Here p.missing is the sequence number with which the log
		// should begin.
		//
		// If all earlier logs are empty, p.missing is 0 and the check finds a gap. That is correct: RocksDB never
		// starts a new log while the current one is empty, so those logs have lost commits.
		if i > 0 && l.first > p.missing && !m.mayBeIngested(logs[i-1], l) {
			previous := logs[i-1]
			p.Gap = fmt.Sprintf("commits are missing between %s and %s", filepath.Base(previous.path), filepath.Base(l.path))
			p.missing = cmp.Or(p.missing, l.first-1)
			p.flushed = m.flushedAfter(previous.number) || p.missing <= m.flushedUpTo
			// Discard the logs after the gap, unless RocksDB will refuse to open the database anyway. It refuses if
			// the previous log is corrupt and later commits were flushed to table files. In that case the logs stay
			// untouched, for inspection.
			if !p.flushed || previous.ending != corrupt {
				p.discard(logs[i:])
			}
			return p
		}
		if l.next > 0 {
			p.Gap, p.missing = "", m.skipIngested(l.next)
		}
		if l.ending == zeros {
			p.Gap = fmt.Sprintf("%s has zeros after offset %d", filepath.Base(l.path), l.intact)
			p.cuts = append(p.cuts, cut{l.path, l.intact})
		}
	}
	if p.endsBeforeTables(m) {
		p.Gap, p.flushed = "the logs end before the last commit in the table files", true
	}
	return p
}

// endsBeforeTables reports whether the write-ahead logs have lost their last commits. The evidence is a table file
// with newer writes than any in the logs. The table cannot replace the lost commits, because it holds the writes of
// only one column family.
func (p *Prefix) endsBeforeTables(m *manifest) bool {
	// If all logs are empty, they have no last sequence number to compare with the tables. A completed flush of the
	// oldest log's data then shows that commits were lost.
	if p.missing == 0 {
		return len(p.logs) > 0 && m.flushedAfter(p.logs[0].number)
	}
	return p.missing < m.flushedUpTo
}

// discard schedules the logs for truncation to zero bytes. The files are not deleted, so that RocksDB does not use
// their numbers again.
func (p *Prefix) discard(logs []*logFile) {
	for _, l := range logs {
		p.cuts = append(p.cuts, cut{l.path, 0})
	}
}

// LostSynced reports whether a commit that had been synced is missing from the write-ahead logs. The argument is the
// highest sequence number that the caller knows to be synced.
func (p Prefix) LostSynced(synced uint64) bool {
	return p.flushed || (p.missing > 0 && p.missing <= synced)
}

// Whole reports whether the write-ahead logs have no missing commit and no corrupt record.
func (p Prefix) Whole() bool { return len(p.Affected()) == 0 }

// Affected returns the paths of the write-ahead logs that the caller should save for inspection before it calls Trim.
// If commits are missing (p.Gap), it returns all logs. If not, it returns only the logs that end in zeros or in a
// corrupt record.
func (p Prefix) Affected() (paths []string) {
	for _, l := range p.logs {
		if p.Gap != "" || l.ending != endOfFile {
			paths = append(paths, l.path)
		}
	}
	return paths
}

// Trim truncates the write-ahead logs at the first gap in their commits. The caller must have held the database's
// lock since before Scan. The newest log is truncated first, so that the next Scan finds the same gap if a crash
// interrupts Trim.
func (p Prefix) Trim() error {
	for _, c := range slices.Backward(p.cuts) {
		f, err := os.OpenFile(c.path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Truncate(c.length), f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	return nil
}
