package disk_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/tools/miruchaos/disk"
)

func TestMain(m *testing.M) {
	dir := os.Getenv("DISK_TEST_SERVE")
	if dir == "" {
		os.Exit(m.Run())
	}
	if err := disk.Serve(dir, os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

type scene struct {
	*testing.T
	disk *disk.Disk
	dir  string
}

func mount(t *testing.T) scene {
	s := scene{T: t, dir: t.TempDir()}
	server := exec.Command(os.Args[0])
	server.Env = append(os.Environ(), "DISK_TEST_SERVE="+s.dir)
	var err error
	if s.disk, err = disk.Mount(s.dir, server); errors.Is(err, disk.ErrNoFUSE) {
		t.Log(err)
		t.Skip("needs /dev/fuse, and root or fusermount3 (apt-get install fuse3)")
	}
	s.must(err)
	t.Cleanup(func() { s.must(s.disk.Close()) })
	return s
}

func (s scene) must(errs ...error) {
	s.Helper()
	if err := errors.Join(errs...); err != nil {
		s.Fatal(err)
	}
}

func (s scene) path(name string) string { return filepath.Join(s.dir, name) }

func (s scene) add(name, text string, sync bool) error {
	f, err := os.OpenFile(s.path(name), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err = f.WriteString(text); err != nil || !sync {
		return err
	}
	return f.Sync()
}

const absent = "(absent)"

func (s scene) expect(files map[string]string) {
	s.Helper()
	for name, want := range files {
		got, err := os.ReadFile(s.path(name))
		if errors.Is(err, os.ErrNotExist) {
			got, err = []byte(absent), nil
		}
		if err != nil || string(got) != want {
			s.Errorf("%s holds %q, %v; want %q", name, got, err, want)
		}
	}
}

func TestOnlySyncedDataAndNamesSurvive(t *testing.T) {
	s := mount(t)
	for _, name := range []string{"appended", "overwritten", "removed", "renamed"} {
		s.must(s.add(name, "synced", true))
	}
	s.must(
		s.add("empty", "unsynced", false), durable.SyncDir(s.dir),
		s.add("appended", " and more", false), os.WriteFile(s.path("overwritten"), []byte("new"), 0o600),
		os.Remove(s.path("removed")), os.Rename(s.path("renamed"), s.path("target")), s.add("unnamed", "synced", true),
		os.Mkdir(s.path("dir"), 0o700), durable.WriteFile(s.path("dir/file"), []byte("synced"), 0o600),
	)
	s.expect(map[string]string{"appended": "synced and more", "overwritten": "new", "removed": absent, "target": "synced"})
	s.must(s.disk.PowerOff(), s.disk.PowerOn(disk.LoseAll, 0))
	s.expect(map[string]string{
		"appended": "synced", "overwritten": "synced", "removed": "synced", "renamed": "synced",
		"empty": "", "target": absent, "unnamed": absent, "dir/file": absent,
	})
}

func TestDurableNamesSurvive(t *testing.T) {
	s := mount(t)
	s.must(os.Mkdir(s.path("a"), 0o700), durable.MkdirAll(s.path("a/b/c"), 0o700), durable.WriteFile(s.path("a/b/c/file"), []byte("text"), 0o600))
	s.must(s.disk.PowerOff(), s.disk.PowerOn(disk.LoseAll, 0))
	s.expect(map[string]string{"a/b/c/file": "text"})
}

func TestALostDiskIsEmptyAndWorks(t *testing.T) {
	s := mount(t)
	s.must(durable.WriteFile(s.path("old"), []byte("text"), 0o600), s.disk.PowerOff(), s.disk.PowerOn(disk.LoseDisk, 0))
	s.must(durable.WriteFile(s.path("new"), []byte("text"), 0o600), s.disk.PowerOff(), s.disk.PowerOn(disk.LoseAll, 0))
	s.expect(map[string]string{"old": absent, "new": "text"})
}

func TestARandomLossLeavesHolesButKeepsSyncedData(t *testing.T) {
	s := mount(t)
	const files = 20
	for i := range files {
		s.must(s.add(fmt.Sprint(i), "synced", true), s.add(fmt.Sprint(i), string(bytes.Repeat([]byte("x"), 64<<10)), false))
	}
	s.must(durable.SyncDir(s.dir), s.disk.PowerOff(), s.disk.PowerOn(disk.LoseSome, 1))
	holes := 0
	for i := range files {
		got, err := os.ReadFile(s.path(fmt.Sprint(i)))
		if err != nil || !bytes.HasPrefix(got, []byte("synced")) {
			t.Errorf("file %d begins with %.6q, %v", i, got, err)
		}
		holes += bytes.Count(got, []byte("\x00x"))
	}
	if holes == 0 {
		t.Error("no page survived behind a lost one")
	}
}

func TestALogSwitchLeavesAGap(t *testing.T) {
	s := mount(t)
	s.must(s.disk.StallAtLogSwitch(), s.add("1.log", "a", true), s.add("1.log", "b", false), s.add("2.log", "c", false))
	synced := make(chan error)
	go func() { synced <- s.add("1.log", "", true) }()
	if stalled, err := s.disk.Stalled(); !stalled || err != nil {
		t.Errorf("stalled %v, %v", stalled, err)
	}
	s.must(s.disk.PowerOff())
	if err := <-synced; !errors.Is(err, syscall.EIO) {
		t.Errorf("the stalled sync returned %v", err)
	}
	s.must(s.disk.PowerOn(disk.LoseLogTail, 0))
	s.expect(map[string]string{"1.log": "a", "2.log": "c"})
}

func TestAFullDiskRefusesWrites(t *testing.T) {
	s := mount(t)
	s.must(s.add("file", "a", false), s.disk.Fill(0))
	if err := s.add("file", "b", false); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a write to the full disk returned %v", err)
	}
	s.must(s.disk.MakeRoom(), s.add("file", "c", false))
	s.expect(map[string]string{"file": "ac"})
}

func TestABadSectorFailsReadsUntilItIsWritten(t *testing.T) {
	s := mount(t)
	s.must(s.add("file", "old", true), s.disk.Spoil("file", 1))
	if got, err := os.ReadFile(s.path("file")); !errors.Is(err, syscall.EIO) {
		t.Errorf("the read returned %q, %v", got, err)
	}
	s.must(os.WriteFile(s.path("file"), []byte("new"), 0o600))
	s.expect(map[string]string{"file": "new"})
}

func TestTroubleHitsOnlyItsCallsAndFiles(t *testing.T) {
	s := mount(t)
	s.must(s.disk.SetTrouble(disk.Trouble{Calls: disk.Syncs, Files: "*.bad", Fail: true}))
	s.must(s.add("a.good", "a", true), s.add("a.bad", "a", false))
	if err := s.add("a.bad", "b", true); !errors.Is(err, syscall.EIO) {
		t.Errorf("the sync returned %v", err)
	}
}

func TestAHungWriteEndsWithTheTrouble(t *testing.T) {
	s := mount(t)
	s.must(s.disk.SetTrouble(disk.Trouble{Calls: disk.Writes, Hang: true}))
	written := make(chan error, 1)
	go func() { written <- s.add("file", "a", false) }()
	for hits := 0; hits == 0 && len(written) == 0; {
		var err error
		hits, err = s.disk.Hits()
		s.must(err)
	}
	if len(written) > 0 {
		t.Error("the write did not hang")
	}
	s.must(s.disk.SetTrouble(disk.Trouble{}))
	s.must(<-written)
	s.expect(map[string]string{"file": "a"})
}

// A new mount namespace gets a copy of every mount. Starting any container on the machine creates such a namespace.
func TestPowerReturnsWhileAnotherMountNamespaceHasTheDisk(t *testing.T) {
	s := mount(t)
	s.must(s.add("file", "synced", true), durable.SyncDir(s.dir), s.add("file", " and lost", false))
	container := exec.Command("sleep", "600")
	container.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	if err := container.Start(); err != nil {
		t.Log(err)
		t.Skip("needs root, with the right to mount")
	}
	defer container.Wait()
	defer container.Process.Kill()
	s.must(s.disk.PowerOff(), s.disk.PowerOn(disk.LoseAll, 0))
	s.expect(map[string]string{"file": "synced"})
}
