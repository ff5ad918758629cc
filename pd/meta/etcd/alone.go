package etcd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/miruvor/miruvor/internal/disk/durable"
)

// aloneName is a marker file that makes the flag --alone work only once. The flag permanently removes all other etcd
// members, which can lose writes. Without the marker, a restart with the same flags would also remove the members
// that have joined since.
const aloneName = "alone"

// dropsOthers reports whether etcd must remove all other members as it starts, because --alone is set. The flag works
// only once: a marker file makes later starts ignore it. A start without the flag deletes the marker.
func (c Config) dropsOthers() (bool, error) {
	mark := filepath.Join(c.Dir, aloneName)
	if !c.Alone {
		err := os.Remove(mark)
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			// Sync the removal. If a power failure brought the file back, the next --alone would be ignored as
			// already applied.
			err = durable.SyncDir(c.Dir)
		}
		if err != nil {
			return false, fmt.Errorf("remove the --alone marker: %w", err)
		}
		return false, nil
	}
	_, err := os.Stat(mark)
	if errors.Is(err, fs.ErrNotExist) {
		return true, c.checkVoter()
	}
	if err == nil {
		c.Log.Warn("ignoring --alone, which was applied at an earlier start: " +
			"remove the flag; to apply it again, start without it once")
	}
	return false, err
}

// noteAlone writes a marker file to record that --alone has removed the other etcd members. Call it only once this
// member serves, because only then is the removal sure to be committed.
func (s *Server) noteAlone(dir string) error {
	mark, err := os.OpenFile(filepath.Join(dir, aloneName), os.O_WRONLY|os.O_CREATE, 0o600)
	if err == nil {
		err = errors.Join(mark.Sync(), mark.Close(), s.place.Sync())
	}
	if err != nil {
		return fmt.Errorf("write the --alone marker: %w; start it without --alone before others join, or it drops them at its next start", err)
	}
	return nil
}
