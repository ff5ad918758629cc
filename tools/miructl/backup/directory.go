package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"syscall"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/diskspace"
)

// reserveBytes is what a backup leaves free on its disk, or a tenth of a smaller
// disk. A store or a placement driver may share the disk, and stops if it fills.
const reserveBytes = 64 << 20

var (
	errReserve = errors.New("too little free space")
	partFile   = regexp.MustCompile(`^part-\d{6,}$`)
)

// prepare makes the directory, or checks that it holds no file of a backup.
// Other entries, such as lost+found, do not count and are never touched.
func prepare(dir string) (made bool, err error) {
	if err := os.Mkdir(dir, 0o700); !errors.Is(err, fs.ErrExist) {
		return err == nil, err
	}
	inside, err := os.ReadDir(dir)
	if err != nil {
		return false, err
	}
	for _, entry := range inside { // sorted, so the manifest precedes the parts
		switch name := entry.Name(); {
		case name == manifestName:
			return false, fmt.Errorf("%s holds a backup already: choose another directory", dir)
		case name == manifestName+".tmp" || partFile.MatchString(name):
			return false, fmt.Errorf("%s holds %s of a backup that is running or was cut off: choose another directory, or remove the files of that backup", dir, name)
		}
	}
	return false, nil
}

// checkSpace looks at the disk once per block.
func (c *creation) checkSpace() error {
	read := c.done.Bytes.Load()
	if read < c.checkAt {
		return nil
	}
	c.checkAt = read + blockBytes
	free, total := c.options.space(c.dir)
	if reserve := min(reserveBytes, total/10); free < reserve {
		return fmt.Errorf("%w: a backup leaves %s for other programs", errReserve, humanize.IBytes(reserve))
	}
	return nil
}

// diskSpace returns zeros if the file system does not tell its size.
func diskSpace(dir string) (free, total uint64) {
	space, _ := diskspace.Of(dir)
	return space.FreeBytes, space.CapacityBytes
}

func isFull(err error) bool {
	return errors.Is(err, errReserve) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// explainFull adds directory and remedy to the error of a full disk.
func explainFull(dir string, err error) error {
	if !isFull(err) {
		return err
	}
	return fmt.Errorf("the disk of the backup directory %s is full (%w): free some space, or choose a directory on another disk", dir, err)
}
