package rocks

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/kvnode/quarantine"
	"github.com/miruvor/miruvor/kvnode/rocks/wal"
)

// trimLogs makes RocksDB's recovery end at the first gap in the write-ahead logs (R39a). It runs before the database
// is opened, and returns a description of the gap, if there was one.
//
// A gap in unsynced commits is normal after a power cut, and the Raft log or the other replicas supply those commits
// again. A gap in synced commits is a loss of data, which Engine.Regressed reports.
func trimLogs(dir string, copies *quarantine.Dir) (gap string, err error) {
	if _, err := os.Stat(filepath.Join(dir, "CURRENT")); errors.Is(err, os.ErrNotExist) {
		return "", nil
	}
	// Return early if the write-ahead logs are intact. This scan takes no lock, so it can raise a false alarm if
	// another process has the database open. The code below therefore locks the database and scans again.
	if prefix, err := wal.Scan(dir); err == nil && prefix.Whole() {
		return "", nil
	}
	lock, err := lockDatabase(dir)
	if err != nil {
		return "", err
	}
	defer lock.Close()
	prefix, err := wal.Scan(dir)
	if errors.Is(err, wal.ErrFormat) {
		return "", fmt.Errorf("%w: run the version that wrote it: %w", ErrNewerFormat, err)
	}
	if err != nil {
		return "", fmt.Errorf("rocks: check the write-ahead logs in %s: %w", dir, err)
	}
	if err := copies.Keep("wal", cmp.Or(prefix.Gap, "a write-ahead log has a torn or damaged record"), prefix.Affected()); err != nil {
		return "", fmt.Errorf("rocks: %w", err)
	}
	if err := recordLoss(dir, prefix); err != nil {
		return "", err
	}
	if err := prefix.Trim(); err != nil {
		return "", fmt.Errorf("rocks: trim the write-ahead logs in %s (%s): %w", dir, prefix.Gap, err)
	}
	return prefix.Gap, nil
}

// lockDatabase takes RocksDB's own file lock. Closing the returned file releases the lock.
func lockDatabase(dir string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, "LOCK"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, openError(dir, err)
	}
	err = unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
	if err == nil {
		return f, nil
	}
	f.Close()
	if errors.Is(err, unix.EAGAIN) {
		return nil, fmt.Errorf("%w: %s has %s open: stop it, or give this node a directory of its own", ErrLocked, holder(dir), dir)
	}
	return nil, fmt.Errorf("rocks: lock %s: %w", dir, err)
}

// recordLoss checks whether synced commits are missing from the write-ahead logs, and if so records that on disk.
// Call it before the logs are truncated, which would hide the loss.
func recordLoss(dir string, prefix wal.Prefix) error {
	m, err := openSyncMark(dir)
	if err != nil {
		return err
	}
	defer m.close()
	if !prefix.LostSynced(m.noted) {
		return nil
	}
	if err := m.note(lostInGap); err != nil {
		return fmt.Errorf("rocks: record in %s that synced data was lost: %w", markPath(dir), err)
	}
	return nil
}

// LogGap describes the first place where Open found commits missing from the write-ahead logs. The commits after that
// gap were not replayed. LogGap returns "" if there was no gap.
func (e *Engine) LogGap() string { return e.gap }
