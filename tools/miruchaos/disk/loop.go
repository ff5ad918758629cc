package disk

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Loop is an ext4 file system in a sparse file, for tests whose data does not fit into memory. The only fault that it
// can simulate is a power cut. Mounting it needs root.
type Loop struct{ dir string }

// These are EXT4_IOC_SHUTDOWN and EXT4_GOING_FLAGS_NOLOGFLUSH: the file system stops at once, and
// writes neither its dirty pages nor its journal.
const shutdownRequest, withoutFlush = 0x8004587d, 2

// MountLoop mounts an empty file system on a directory. The image file lies beside that directory.
func MountLoop(dir string, bytes uint64) (*Loop, error) {
	l := &Loop{dir}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if err := execute("mkfs.ext4", "-q", "-m0", l.image(), fmt.Sprint(bytes>>10, "k")); err != nil {
		return nil, err
	}
	if err := l.mount(); err != nil {
		return nil, fmt.Errorf("%w; a loop device needs root", err)
	}
	return l, nil
}

// PowerOff discards everything that has not reached the device.
func (l *Loop) PowerOff() error {
	dir, err := os.Open(l.dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	var own, parent unix.Stat_t
	if err := errors.Join(unix.Fstat(int(dir.Fd()), &own), unix.Stat(filepath.Dir(l.dir), &parent)); err != nil {
		return err
	}
	if own.Dev == parent.Dev { // If nothing is mounted here, the ioctl below would shut down the host's own file system.
		return fmt.Errorf("%s is not mounted", l.dir)
	}
	return unix.IoctlSetPointerInt(int(dir.Fd()), shutdownRequest, withoutFlush)
}

// PowerOn mounts the file system again after PowerOff, with only the data that had reached the device. No file may be
// open.
func (l *Loop) PowerOn() error {
	if err := execute("umount", l.dir); err != nil {
		return err
	}
	return l.mount()
}

// Close unmounts the file system and deletes it.
func (l *Loop) Close() error { return errors.Join(execute("umount", l.dir), os.Remove(l.image())) }

func (l *Loop) image() string { return l.dir + ".ext4" }

func (l *Loop) mount() error { return execute("mount", "-o", "loop", l.image(), l.dir) }

func execute(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, out)
	}
	return nil
}
