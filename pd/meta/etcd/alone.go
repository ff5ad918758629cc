package etcd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/miruvor/miruvor/internal/durable"
)

// aloneName is the file that a member leaves in its directory when it has gone on
// without the others. Each time etcd is told to do so it drops all other members
// for good, with whatever they did without this one; and the same command may be
// run again at any time, when others have joined long since.
const aloneName = "alone"

// dropsOthers reports whether the member is to drop the others at this start: if
// it is told to go on alone, and has not done so since a start without.
func (c Config) dropsOthers() (bool, error) {
	mark := filepath.Join(c.Dir, aloneName)
	if !c.Alone {
		err := os.Remove(mark)
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			err = durable.SyncDir(c.Dir) // a mark that came back would disable the next --alone
		}
		if err != nil {
			return false, fmt.Errorf("forget that this placement driver went on alone: %w", err)
		}
		return false, nil
	}
	_, err := os.Stat(mark)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err == nil {
		c.Log.Warn("this placement driver has gone on alone already; --alone counts once, and those who joined since stay: " +
			"take it away; should they be lost too, start without it first")
	}
	return false, err
}

// noteAlone remembers that the others have been dropped. It is for a member that
// serves: by then it has committed something behind that.
func (s *Server) noteAlone(dir string) error {
	mark, err := os.OpenFile(filepath.Join(dir, aloneName), os.O_WRONLY|os.O_CREATE, 0o600)
	if err == nil {
		err = errors.Join(mark.Sync(), mark.Close(), s.place.Sync())
	}
	if err != nil {
		return fmt.Errorf("note that this placement driver went on alone: %w; start it without --alone before others join, or it drops them at its next start", err)
	}
	return nil
}
