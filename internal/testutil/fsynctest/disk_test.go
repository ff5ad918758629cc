package fsynctest

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// complaints collects the errors of a Disk, so that a test can expect them.
type complaints struct {
	testing.TB
	text string
}

func (c *complaints) Errorf(format string, args ...any) { c.text += fmt.Sprintf(format, args...) }

func wantComplaint(t *testing.T, disk *Disk, want string, check func(...string), patterns ...string) {
	t.Helper()
	c := &complaints{TB: t}
	disk.t = c
	check(patterns...)
	disk.t = t
	if !strings.Contains(c.text, want) {
		t.Errorf("the check of %q says %q, want %q", patterns, c.text, want)
	}
}

func syncPath(path string, call func(fd int) error) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(call(int(f.Fd())), f.Close())
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func TestAFileIsDurableOnlyOnceItAndEachDirectoryAboveItAreSynced(t *testing.T) {
	Run(t, func(disk *Disk) {
		dir, file := disk.Path("dir"), disk.Path("dir/file")
		wantComplaint(t, disk, "no file matches", disk.WantDurable, "dir/*")
		must(t, os.Mkdir(dir, 0o700), os.WriteFile(file, []byte("one"), 0o600))
		wantComplaint(t, disk, "the last change of file", disk.WantDurable, "dir/*")
		must(t, syncPath(file, unix.Fdatasync))
		wantComplaint(t, disk, "the name file", disk.WantDurable, "dir/*")
		must(t, syncPath(dir, unix.Fsync))
		wantComplaint(t, disk, "the name dir", disk.WantNames, "dir/*")
		must(t, syncPath(disk.Path("."), unix.Fsync))
		disk.WantDurable(".", "dir", "dir/*")
		disk.WantSyncs("dir/file", "dir: file", ".: dir")
		wantComplaint(t, disk, "out of order", disk.WantSyncs, "dir: file", "dir/file")
	})
}

func TestAChangeAfterTheLastSyncIsNotDurable(t *testing.T) {
	Run(t, func(disk *Disk) {
		file := disk.Path("file")
		must(t, os.WriteFile(file, []byte("one"), 0o600), syncPath(file, unix.Fsync))
		disk.Settle()
		disk.WantDurable(".", "file")
		wantComplaint(t, disk, "missing", disk.WantSyncs, "file")

		must(t, os.WriteFile(file, []byte("two"), 0o600))
		disk.WantNames("file")
		if !disk.Keeps("f*", "one") || disk.Keeps("f*", "two") {
			t.Error("a power failure does not keep just the synced text")
		}
		wantComplaint(t, disk, "the last change of file", disk.WantDurable, "file")
		must(t, os.Remove(file))
		wantComplaint(t, disk, "the last change", disk.WantDurable, ".")
		must(t, os.WriteFile(file, []byte("one"), 0o600))
		wantComplaint(t, disk, "the name file", disk.WantNames, "file")
	})
}

func TestTheSyncsOfAllThreadsAreSeen(t *testing.T) {
	Run(t, func(disk *Disk) {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		synced := make(chan error)
		go func() { synced <- syncPath(disk.Path("."), unix.Fsync) }()
		must(t, <-synced)
		disk.WantSyncs(".:")
	})
}
