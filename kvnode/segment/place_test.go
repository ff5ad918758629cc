package segment

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/shard/raftlog"
)

// smallTmpfs mounts a file system of so many bytes, or skips the test.
func smallTmpfs(t *testing.T, size string) string {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size="+size); err != nil {
		t.Log(err)
		t.Skip("needs root, with the right to mount")
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Errorf("unmount: %v", err)
		}
	})
	return dir
}

func TestFullFileSystemRefusesWritesAndLosesNone(t *testing.T) {
	mount := smallTmpfs(t, "2200k")
	s := &store{t: t, options: Options{
		Path: filepath.Join(mount, "log"), Owner: testOwner, Workers: 1, BudgetBytes: 1 << 20, FileBytes: 64 << 10,
	}}
	t.Cleanup(s.kill)
	s.start()
	s.begin(nil)
	log := newLog(1)
	s.write(log.Image())

	ballast := filepath.Join(mount, "ballast")
	fill(t, ballast)
	// The page at hand takes some small turns yet. A large turn is cut off in
	// the middle of its write.
	next := uint64(11)
	frame := func(size int) raftlog.Frame {
		return raftlog.Frame{
			Kind: raftlog.Append, Shard: 1, Generation: 1, Peer: peer(1),
			HardState: hardState(term1, 0, next-1), Entries: entries(next, 1, term1, size),
		}
	}
	took := func(f raftlog.Frame) {
		log.Append(f.HardState, f.Entries)
		next++
	}
	for range 100 {
		if err := s.writer.Write([]raftlog.Frame{frame(200 << 10)}); !errors.Is(err, ErrFull) {
			t.Fatalf("the file system is full, and Write says %v", err)
		}
		info, err := os.Stat(s.files()[0])
		s.ok(err)
		if info.Size() != s.writer.current.size() {
			t.Fatalf("the turn that was refused left %d bytes", info.Size()-s.writer.current.size())
		}
		f := frame(700)
		if err := s.writer.Write([]raftlog.Frame{f}); err == nil {
			took(f)
		} else if !errors.Is(err, ErrFull) {
			t.Fatalf("the file system is full, and Write says %v", err)
		}
		s.tend() // finds no room for a next file, which is no fault
	}
	if next == 11 || next > 20 {
		t.Fatalf("the last page took %d turns", next-11)
	}
	s.expectGoesOn(log, next-1)

	fill(t, ballast)
	if err := s.writer.Write([]raftlog.Frame{frame(200 << 10)}); !errors.Is(err, ErrFull) {
		t.Fatalf("the file system is full again, and Write says %v", err)
	}
	s.ok(os.Remove(ballast))
	for range 100 {
		f := frame(3000)
		s.write(f)
		took(f)
	}
	if len(s.files()) < 2 {
		t.Fatalf("there is room again, and still one file: %v", s.files())
	}
	s.expectGoesOn(log, next-1)
}

// fill takes all that a file system has left.
func fill(t *testing.T, path string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for err == nil {
		_, err = f.Write(make([]byte, 4096))
	}
	if !noSpace(err) {
		t.Fatal(err)
	}
}

// expectGoesOn kills the store and fails unless the log comes back as it is.
// It goes on in the next life, for which the file system has to have room.
func (s *store) expectGoesOn(log *raftlog.Log, last uint64) {
	s.t.Helper()
	s.kill()
	os.Remove(filepath.Join(filepath.Dir(s.options.Path), "ballast"))
	found := s.recover()
	f := log.Image()
	want := raftlog.Persisted{Shard: 1, Generation: 1, Peer: peer(1), Base: f.Base, HardState: f.HardState, Entries: f.Entries}
	if d := differs(found.Persisted[peer(1)], want); d != "" {
		s.t.Fatalf("killed after entry %d: %s", last, d)
	}
	s.begin(found.Persisted)
}

func TestAFileSystemTooSmallIsRefusedAtTheStart(t *testing.T) {
	mount := smallTmpfs(t, "1m")
	_, err := Open(Options{Path: filepath.Join(mount, "log"), Owner: testOwner, Boot: 1, Workers: 1, BudgetBytes: 1 << 20})
	if !errors.Is(err, ErrTooSmall) {
		t.Fatalf("1 MiB for a budget of 1 MiB: %v", err)
	}
	for _, word := range []string{"the tmpfs at " + mount, "--raft-log-dir", "twice the budget of 1.0 MiB"} {
		if !strings.Contains(err.Error(), word) {
			t.Errorf("the error does not say %q: %v", word, err)
		}
	}
}

func TestDiskLogRefusesAnInMemoryFileSystem(t *testing.T) {
	shm, err := os.MkdirTemp("/dev/shm", "miruvor-test-")
	if err != nil {
		t.Log(err)
		t.Skip("needs a tmpfs at /dev/shm")
	}
	t.Cleanup(func() { os.RemoveAll(shm) })
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(shm, link); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{shm, filepath.Join(shm, "not", "made", "yet"), filepath.Join(link, "log")} {
		err := CheckDisk(path)
		if !errors.Is(err, ErrInMemory) {
			t.Fatalf("%s: %v", path, err)
		}
		for _, word := range []string{path, "the tmpfs at /dev/shm", "raft.log=disk", "--raft-log-dir"} {
			if !strings.Contains(err.Error(), word) {
				t.Errorf("the error does not say %q: %v", word, err)
			}
		}
	}
	if left, err := os.ReadDir(shm); err != nil || len(left) > 0 {
		t.Errorf("what was refused was made: %v, %v", left, err)
	}
}

func TestInMemoryFileSystemsAreRecognized(t *testing.T) {
	for magic, want := range map[uint32]bool{
		unix.TMPFS_MAGIC: true, unix.RAMFS_MAGIC: true,
		unix.EXT4_SUPER_MAGIC: false, unix.XFS_SUPER_MAGIC: false, unix.BTRFS_SUPER_MAGIC: false,
		unix.OVERLAYFS_SUPER_MAGIC: false, unix.NFS_SUPER_MAGIC: false,
	} {
		if inMemory(magic) != want {
			t.Errorf("file system %#x: in memory is %v", magic, !want)
		}
	}
}

// The previous boot's files are removed when the next boot starts.
func TestInheritedFilesCountAsFreeSpace(t *testing.T) {
	mount := smallTmpfs(t, "2200k")
	s := &store{t: t, options: Options{
		Path: filepath.Join(mount, "log"), Owner: testOwner, Workers: 1, BudgetBytes: 1 << 20, FileBytes: 64 << 10,
	}}
	t.Cleanup(s.kill)
	s.start()
	s.begin(nil)
	log := newLog(1)
	s.write(log.Image())
	s.write(log.Append(hardState(term1, 0, 10), entries(11, 9, term1, 100<<10)))
	s.kill()
	s.begin(s.recover().Persisted)
}

func TestDirectoryLockIsExclusive(t *testing.T) {
	s := newStore(t, 8<<10, 64<<10)
	o := s.options
	o.Boot++
	if _, err := Open(o); !errors.Is(err, ErrInUse) || !strings.Contains(err.Error(), o.Path) {
		t.Fatalf("the directory was opened twice: %v", err)
	}
	s.kill()
	dir, err := Open(o)
	s.ok(err)
	s.ok(dir.Close())
}

func TestTheDirectoryIsPrivate(t *testing.T) {
	s := newStore(t, 8<<10, 64<<10)
	s.kill()
	s.ok(os.Chmod(s.options.Path, 0o755))
	s.start()
	info, err := os.Stat(s.options.Path)
	s.ok(err)
	if info.Mode().Perm() != 0o700 {
		t.Fatalf("the directory is open to others: %v", info.Mode())
	}
}

func TestDefaultDirectoryIsInMemoryAndPerUser(t *testing.T) {
	if path := DefaultPath(0xc1, 3); path != fmt.Sprintf("/dev/shm/miruvor-%d/00000000000000c1/3", os.Getuid()) {
		t.Fatal(path)
	}
	boot, err := OSBoot()
	if err != nil || len(boot) != 36 {
		t.Fatalf("boot id %q, %v", boot, err)
	}
}

func TestClearRemovesAllFiles(t *testing.T) {
	s := newStore(t, 8<<10, 64<<10)
	s.write(newLog(1).Image())
	s.writer.Close()
	s.ok(s.dir.SweepAborted(Manifest{}))
	if len(s.files()) > 0 {
		t.Fatalf("these files are left: %v", s.files())
	}
}

func TestABootIsNeverWrittenTwice(t *testing.T) {
	s := newStore(t, 8<<10, 64<<10)
	s.write(newLog(1).Image())
	s.kill()
	s.options.Boot--
	s.start()
	if _, err := s.dir.Begin(0, nil); !errors.Is(err, os.ErrExist) {
		t.Fatalf("a file of this boot is there already, and Begin says %v", err)
	}
	if len(s.files()) != 1 {
		t.Fatalf("the file that was there is gone: %v", s.files())
	}
}

func TestANewStoreCanUseTheNamesOfFilesThatAnotherLeft(t *testing.T) {
	s, _ := storeWithThreeFiles(t)
	s.kill()
	s.ok(os.Remove(s.files()[0])) // so the names collide only after the start

	s.options.Boot = 0
	s.start()
	s.ok(s.dir.SweepAborted(Manifest{}))
	s.begin(nil)
	if len(s.files()) != 1 {
		t.Errorf("the new store starts with the files %v", s.files())
	}
	s.write(newLog(1).Image(), newLog(1).Append(hardState(term1, 0, 10), entries(11, 5, term1, 1000)))
	if span := s.writer.Span(); span.Newest != 2 {
		t.Errorf("the first file is half full, and the log has the files %d to %d", span.Oldest, span.Newest)
	}
}

func TestAStartThatFailsLeavesNoFiles(t *testing.T) {
	s := newStore(t, 8<<10, 64<<10)
	s.kill()
	s.ok(os.Remove(s.files()[0]))
	s.start()
	log := newLog(1)
	log.Append(hardState(term1, 0, 10), entries(11, 4, term1, 20<<10))
	small := newLog(2).Image()
	obstacle := s.dir.path(fileName{s.dir.options.Boot, 0, 2})
	s.ok(os.WriteFile(obstacle, nil, 0o600))
	if _, err := s.dir.Begin(0, []raftlog.Frame{small, log.Image(), small, log.Image()}); !errors.Is(err, os.ErrExist) {
		t.Fatalf("the second file cannot be made: %v", err)
	}
	s.ok(os.Remove(obstacle))
	if len(s.files()) != 0 {
		t.Fatalf("left behind: %v", s.files())
	}
}

func TestInvalidOptionsAreRefused(t *testing.T) {
	good := Options{Path: filepath.Join(t.TempDir(), "log"), Owner: testOwner, Boot: 1, Workers: 4}
	for _, c := range []struct {
		remedy string
		break_ func(*Options)
	}{
		{"--raft-log-dir", func(o *Options) { o.Path = "" }},
		{"workers", func(o *Options) { o.Workers = 0 }},
		{"from 1", func(o *Options) { o.Boot = 0 }},
		{"boot id", func(o *Options) { o.Owner.OSBoot = strings.Repeat("x", 65) }},
		{"at most 2 GiB", func(o *Options) { o.BudgetBytes = 4 << 30 }},
		{"raise the budget", func(o *Options) { o.BudgetBytes = 16 << 10 }},
		{"at least 4 files", func(o *Options) { o.FileBytes = 100 << 20 }},
	} {
		o := good
		c.break_(&o)
		if _, err := Open(o); err == nil || !strings.Contains(err.Error(), c.remedy) {
			t.Errorf("the error does not say %q: %v", c.remedy, err)
		}
	}
}

func TestTheDefaultsFitAMachineOfManyCores(t *testing.T) {
	for workers := 1; workers <= 64; workers *= 2 {
		o := Options{Path: "x", Boot: 1, Workers: workers}.withDefaults()
		if err := o.validate(); err != nil {
			t.Errorf("%d workers: %v", workers, err)
		}
	}
}

func TestTheInnermostMountOfAPathIsNamed(t *testing.T) {
	mounts := []*procfs.MountInfo{{MountPoint: `/raft\040log`, FSType: "tmpfs"}, {MountPoint: "/", FSType: "ext4"}}
	for path, want := range map[string]string{
		"/raft log/1": "the tmpfs at /raft log",
		"/raft logs":  "the ext4 at /",
		"":            "its file system",
	} {
		if got := describeMount(mounts, path); got != want {
			t.Errorf("%q lies on %q, want %q", path, got, want)
		}
	}
}
