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

// After damage to its WAL, RocksDB can open without an error although synced data is missing (R39). Each Sync
// therefore records the sequence number that it covered in a file beside the database. Open compares the recorded
// number with the database's sequence number.

// syncMark is the file with the last synced sequence number. Writes alternate between two slots, so one survives
// a torn write.
type syncMark struct {
	mu      sync.Mutex // serializes writes
	file    *os.File
	version uint64 // the version in the newest slot, which grows with each write
	noted   uint64 // the sequence number in the newest slot

	// highest is the highest sequence number that this process has synced.
	highest atomic.Uint64
}

// lostInGap is stored in the syncMark in place of a sequence number when synced commits were lost in a gap of the
// write-ahead logs. No database reaches this number, so every Open reports the loss.
const lostInGap = math.MaxUint64

// A slot holds version, sequence number and checksum. The slots are in different sectors.
const (
	slotBytes  = 20
	slotStride = 4096
)

func markPath(dir string) string { return dir + ".synced" }

// openSyncMark opens the file with the last synced sequence number of the database in dir, or creates an empty one.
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

// note records that all commits up to the sequence number are synced.
func (m *syncMark) note(sequence uint64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if sequence == m.noted || sequence < m.highest.Load() { // concurrent syncs end in any order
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

// SyncedSequence returns the sequence number that the last Sync of this process has covered.
func (e *Engine) SyncedSequence() uint64 { return e.mark.highest.Load() }

// ErrRegressed is wrapped by the error that Regressed returns.
var ErrRegressed = errors.New("rocks: the store has lost what was synced")

// Regressed returns an error if data that a Sync had covered is missing. Every Open reports
// the loss again until the next Sync.
func (e *Engine) Regressed() error {
	if e.regressed == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrRegressed, e.regressed)
}
