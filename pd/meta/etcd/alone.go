package etcd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/miruvor/miruvor/internal/disk/durable"
)

// aloneName is the marker file that records that --alone was applied. That flag permanently drops all other members
// and their writes. The marker keeps a restart with the same command line from dropping members that have joined
// since.
const aloneName = "alone"

// dropsOthers reports whether this start must remove all other members. That is the case if --alone is set, and has
// not been applied since the last start without the flag.
func (c Config) dropsOthers() (bool, error) {
	mark := filepath.Join(c.Dir, aloneName)
	if !c.Alone {
		err := os.Remove(mark)
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			err = durable.SyncDir(c.Dir) // If a power failure brought the marker back, the next --alone would be ignored.
		}
		if err != nil {
			return false, fmt.Errorf("remove the --alone marker: %w", err)
		}
		return false, nil
	}
	_, err := os.Stat(mark)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err == nil {
		c.Log.Warn("ignoring --alone, which was applied at an earlier start: " +
			"remove the flag; to apply it again, start without it once")
	}
	return false, err
}

// noteAlone writes the marker file that records that --alone was applied. Call it only once the member serves,
// because the removal of the other members is committed by then.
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
