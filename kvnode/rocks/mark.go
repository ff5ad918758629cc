package rocks

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/disk/durable"
)

// If the write-ahead log is corrupt, RocksDB can open without an error although synced data is missing (R39). To
// detect this, the engine keeps a file beside the database. Each Sync writes the last synced sequence number to that
// file. Open checks that the database has reached this number.

// syncMark is a file that records RocksDB's last synced sequence number, so that Open can detect a loss of synced
// data. The file has two slots for the number. They are written alternately, so one stays intact if a write is torn.
type syncMark struct {
	mu   sync.Mutex // serializes writes
	file *os.File
	// version counts the writes to the file. The file holds two records, which are overwritten alternately. Each
	// record includes its version, so a reader can tell which is newer.
	version uint64
	noted   uint64 // the sequence number that was last written to the file

	// highest is the highest sequence number that this process has synced.
	highest atomic.Uint64
}

// lostInGap forces Open to report a loss of data. Open does so whenever the database is behind the sequence number in
// the syncMark file, and no database ever reaches lostInGap. The engine writes it to that file if synced commits are
// missing from the write-ahead logs.
const lostInGap = math.MaxUint64

// These constants give the layout of the file that records the last synced sequence number (syncMark). Writes
// alternate between two slots in different disk sectors, so that a torn write leaves one slot intact. A slot holds a
// version, a sequence number and a checksum.
const (
	slotBytes  = 20
	slotStride = 4096
)

func markPath(dir string) string { return dir + ".synced" }

// openSyncMark opens and reads the file that records the database's last synced sequence number. It creates the file
// if necessary. dir is the database's directory.
func openSyncMark(dir string) (*syncMark, error) {
	f, err := os.OpenFile(markPath(dir), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("rocks: open the sync mark: %w", err)
	}
	if err := durable.SyncDir(filepath.Dir(f.Name())); err != nil {
		f.Close()
		return nil, fmt.Errorf("rocks: persist the name of %s: %w", f.Name(), err)
	}
	m := &syncMark{file: f}
	for i := range int64(2) {
		var slot [slotBytes]byte
		if n, _ := f.ReadAt(slot[:], i*slotStride); n < slotBytes {
			continue // the slot is not written yet, or is torn
		}
		turn, sequence := binary.LittleEndian.Uint64(slot[:]), binary.LittleEndian.Uint64(slot[8:])
		if binary.LittleEndian.Uint32(slot[16:]) == crc32.ChecksumIEEE(slot[:16]) && turn > m.version {
			m.version, m.noted = turn, sequence
		}
	}
	return m, nil
}

// note durably saves the given sequence number in m's file. All commits up to that number must already be synced.
func (m *syncMark) note(sequence uint64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	// Write nothing if this sequence number or a higher one is already recorded. That can happen because concurrent
	// syncs finish in any order.
	if sequence == m.noted || sequence < m.highest.Load() {
		return nil
	}
	var slot [slotBytes]byte
	binary.LittleEndian.PutUint64(slot[:], m.version+1)
	binary.LittleEndian.PutUint64(slot[8:], sequence)
	binary.LittleEndian.PutUint32(slot[16:], crc32.ChecksumIEEE(slot[:16]))
	if _, err := m.file.WriteAt(slot[:], int64((m.version+1)%2)*slotStride); err != nil {
		return err
	}
	if err := unix.Fdatasync(int(m.file.Fd())); err != nil {
		return err
	}
	m.version, m.noted = m.version+1, sequence
	m.highest.Store(sequence)
	return nil
}

func (m *syncMark) close() { _ = m.file.Close() }

// checkSyncMark detects a loss of synced data. It compares the database's sequence number with the last synced
// sequence number, which the syncMark file holds.
func (e *Engine) checkSyncMark() error {
	m, err := openSyncMark(e.config.Dir)
	if err != nil {
		return err
	}
	e.mark = m
	switch latest := e.db.GetLatestSequenceNumber(); {
	case m.noted == lostInGap:
		e.regressed = fmt.Errorf("the write-ahead logs of RocksDB in %s had a gap in synced commits", e.config.Dir)
	case latest < m.noted:
		e.regressed = fmt.Errorf("RocksDB in %s opened at sequence number %d, and %d was synced", e.config.Dir, latest, m.noted)
	}
	return nil
}

// Sequence returns RocksDB's latest sequence number.
func (e *Engine) Sequence() uint64 { return e.db.GetLatestSequenceNumber() }

// SyncedSequence returns the RocksDB sequence number up to which this process has synced all commits.
func (e *Engine) SyncedSequence() uint64 { return e.mark.highest.Load() }

// ErrRegressed means that the database has lost data that was already synced. Engine.Regressed returns an error that
// wraps it.
var ErrRegressed = errors.New("rocks: the store has lost what was synced")

// Regressed returns an error if Open found that synced data is missing. Reopening the database reports the loss
// again, until a Sync has succeeded.
func (e *Engine) Regressed() error {
	if e.regressed == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrRegressed, e.regressed)
}
