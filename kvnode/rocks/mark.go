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

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/durable"
)

// After damage to its log RocksDB opens without an error and with less than was
// synced (RECOVERY R39). So after each Sync the sequence number that it covered
// is noted in a file beside the store, and compared at the next Open.

// mark is that file: two slots that take turns, so that a torn write leaves the
// other.
type mark struct {
	mu    sync.Mutex // held by who writes it
	file  *os.File
	turn  uint64 // of the newest slot
	noted uint64 // the sequence number in it
}

// lostInGap is noted in place of a sequence number when a gap in the logs has
// taken synced commits. No database reaches it, so every Open reports the loss.
const lostInGap = math.MaxUint64

// A slot is turn, sequence number and checksum. The two lie in different
// sectors.
const (
	slotBytes  = 20
	slotStride = 4096
)

func markPath(dir string) string { return dir + ".synced" }

// openMark opens the mark of the store in dir, or makes one that notes nothing.
func openMark(dir string) (*mark, error) {
	f, err := os.OpenFile(markPath(dir), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("rocks: open the note of what was synced: %w", err)
	}
	if err := durable.SyncDir(filepath.Dir(f.Name())); err != nil {
		f.Close()
		return nil, fmt.Errorf("rocks: persist the name of %s: %w", f.Name(), err)
	}
	m := &mark{file: f}
	for i := range int64(2) {
		var slot [slotBytes]byte
		if n, _ := f.ReadAt(slot[:], i*slotStride); n < slotBytes {
			continue // not written yet, or torn
		}
		turn, sequence := binary.LittleEndian.Uint64(slot[:]), binary.LittleEndian.Uint64(slot[8:])
		if binary.LittleEndian.Uint32(slot[16:]) == crc32.ChecksumIEEE(slot[:16]) && turn > m.turn {
			m.turn, m.noted = turn, sequence
		}
	}
	return m, nil
}

// note writes down that all up to the sequence number is synced.
func (m *mark) note(sequence uint64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if sequence == m.noted {
		return nil
	}
	var slot [slotBytes]byte
	binary.LittleEndian.PutUint64(slot[:], m.turn+1)
	binary.LittleEndian.PutUint64(slot[8:], sequence)
	binary.LittleEndian.PutUint32(slot[16:], crc32.ChecksumIEEE(slot[:16]))
	if _, err := m.file.WriteAt(slot[:], int64((m.turn+1)%2)*slotStride); err != nil {
		return err
	}
	if err := unix.Fdatasync(int(m.file.Fd())); err != nil {
		return err
	}
	m.turn, m.noted = m.turn+1, sequence
	return nil
}

func (m *mark) close() { _ = m.file.Close() }

// checkMark compares what the store has with what was noted.
func (e *Engine) checkMark() error {
	m, err := openMark(e.config.Dir)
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

// ErrRegressed is in what Regressed returns.
var ErrRegressed = errors.New("rocks: the store has lost what was synced")

// Regressed says what the store lost of what was synced, nil if it lost
// nothing, or nothing that Sync had covered. Until the next Sync every Open says
// so again.
func (e *Engine) Regressed() error {
	if e.regressed == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrRegressed, e.regressed)
}
