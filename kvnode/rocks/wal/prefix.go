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

// Prefix is the longest run of commits without a gap in the logs of a database.
type Prefix struct {
	// Gap describes the gap that ends the prefix, "" if there is none. A torn
	// last record is not a gap.
	Gap string

	missing uint64 // the lowest sequence number known to be absent, 0 if unknown
	flushed bool   // the commits lost in the gap had been synced by a flush
	cuts    []cut  // the truncations that Trim will make, oldest log first
	logs    []*logFile
}

// cut is a log and the length that it must be truncated to.
type cut struct {
	path   string
	length int64
}

// logFile is the intact beginning of one log.
type logFile struct {
	path   string
	number uint64
	intact int64 // the length of the intact part, in bytes
	ending ending
	// first and next are the bounds of the log's sequence numbers, as the range [first, next). Both fields are 0 if
	// the log has no commit.
	first, next uint64
}

// Scan reads the logs that RocksDB would replay. It changes nothing.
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

// addBatch notes a write batch, which begins with its first sequence number (8
// bytes) and the count of its writes (4).
func (l *logFile) addBatch(batch []byte) error {
	if len(batch) < 12 {
		return fmt.Errorf("%w: a write batch of %d bytes", ErrFormat, len(batch))
	}
	sequence, count := binary.LittleEndian.Uint64(batch), binary.LittleEndian.Uint32(batch[8:])
	if count > 0 { // RocksDB logs an empty batch after it recovers from a torn record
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
		// RocksDB never switches away from an empty log. So if all earlier logs are empty (p.missing is 0), they have
		// lost commits, which is a gap too.
		if i > 0 && l.first > p.missing && !m.mayBeIngested(logs[i-1], l) {
			previous := logs[i-1]
			p.Gap = fmt.Sprintf("commits are missing between %s and %s", filepath.Base(previous.path), filepath.Base(l.path))
			p.missing = cmp.Or(p.missing, l.first-1)
			p.flushed = m.flushedAfter(previous.number) || p.missing <= m.flushedUpTo
			// If a log is corrupt and the tables hold later commits, RocksDB refuses to open. In that case, leave the
			// files as they are for inspection.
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

// endsBeforeTables reports whether the logs end before commits that a flush has written to a table. That is a gap,
// although no later log reveals it. The table holds the data of only one column family, so the earlier commits to
// other families are lost.
func (p *Prefix) endsBeforeTables(m *manifest) bool {
	if p.missing == 0 { // no log has a commit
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

// LostSynced reports whether the prefix lacks a commit that had been synced. The argument is the highest sequence
// number that the caller knows to be synced.
func (p Prefix) LostSynced(synced uint64) bool {
	return p.flushed || p.missing > 0 && p.missing <= synced
}

// Whole reports whether the logs have no gap and no damaged record.
func (p Prefix) Whole() bool { return len(p.Affected()) == 0 }

// Affected returns the paths of the logs that Trim cuts or that RocksDB abandons
// at a bad record. With a gap it returns all logs, as evidence.
func (p Prefix) Affected() (paths []string) {
	for _, l := range p.logs {
		if p.Gap != "" || l.ending != endOfFile {
			paths = append(paths, l.path)
		}
	}
	return paths
}

// Trim truncates the logs to the prefix. The caller must have held the database's lock since before Scan. The newest
// log is truncated first, so that the next Scan finds the same prefix if a crash interrupts Trim.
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
