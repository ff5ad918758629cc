package segment

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/shard/raftlog"
)

// storeWithThreeFiles has one replica whose log lies in an old file and in the current one, and a spare file.
func storeWithThreeFiles(t *testing.T) (*store, *raftlog.Log) {
	s, log := newStore(t, 8<<10, 256<<10), newLog(1)
	s.write(log.Image(), log.Append(hardState(term1, 0, 10), entries(11, 9, term1, 1000)))
	s.write(log.Append(hardState(term1, 0, 10), entries(20, 5, term1, 1000)))
	if n := len(s.files()); n != 3 {
		t.Fatalf("the log has %d files", n)
	}
	return s, log
}

// writeAgain does what a worker does until no file is missing. After each step, a crash must
// leave all of the log or nothing.
func (s *store) writeAgain(log *raftlog.Log) {
	s.t.Helper()
	for turns := 0; s.writer.Missing(); turns++ {
		if found := s.peek(); len(found.Persisted) > 0 || len(found.Void) == 0 || turns == 10 {
			s.t.Fatalf("a file is missing after %d turns, and a start would find %+v", turns, found)
		}
		if len(s.writer.Holders()) > 0 {
			s.ok(s.writer.Write([]raftlog.Frame{log.Image()}))
		}
		s.tend()
	}
}

// peek returns what a start would find after a crash now.
func (s *store) peek() *Recovery {
	s.t.Helper()
	s.ok(os.MkdirAll(s.options.Path, 0o700))
	next := &Dir{options: s.dir.options}
	next.options.Boot++
	found, err := next.Recover(s.manifest)
	s.ok(err)
	return found
}

func TestALogWithMissingFilesIsWrittenAgain(t *testing.T) {
	for name, harm := range map[string]func(s *store){
		"the old file is removed":       func(s *store) { s.ok(os.Remove(s.files()[0])) },
		"the current file is removed":   func(s *store) { s.ok(os.Remove(s.files()[1])) },
		"the spare file is removed":     func(s *store) { s.ok(os.Remove(s.files()[2])) },
		"the old file is a copy":        func(s *store) { copyOver(s.t, s.files()[0]) },
		"the current file is a copy":    func(s *store) { copyOver(s.t, s.files()[1]) },
		"the directory is removed":      func(s *store) { s.ok(os.RemoveAll(s.options.Path)) },
		"the directory is moved":        func(s *store) { s.ok(os.Rename(s.options.Path, s.options.Path+".away")) },
		"its parent is removed as well": func(s *store) { s.ok(os.RemoveAll(filepath.Dir(s.options.Path))) },
	} {
		t.Run(name, func(t *testing.T) {
			s, log := storeWithThreeFiles(t)
			if s.ok(s.writer.Check()); s.writer.Missing() {
				t.Fatal("a file is missing before the harm")
			}
			harm(s)
			if s.ok(s.writer.Check()); !s.writer.Missing() {
				t.Fatal("the harm is not noticed")
			}
			s.writeAgain(log)
			if _, err := Open(s.options); !errors.Is(err, ErrInUse) {
				t.Fatalf("a second store opens the directory with the error %v", err)
			}
			s.write(log.Append(hardState(term1, 0, 12), entries(25, 1, term1, 10)))
			s.kill()
			image := log.Image()
			want := raftlog.Persisted{Shard: 1, Generation: 1, Peer: peer(1), Base: image.Base, HardState: image.HardState, Entries: image.Entries}
			if d := differs(s.recover().Persisted[peer(1)], want); d != "" {
				t.Fatal(d)
			}
		})
	}
}

func TestASyncSurvivesTheRemovalOfTheDirectory(t *testing.T) {
	s, log := newStore(t, 8<<10, 64<<10), newLog(1)
	s.dir.options.Disk = true
	s.write(log.Image(), log.Append(hardState(term1, 0, 10), entries(11, 5, term1, 1000)))
	pending := s.writer.PendingSync()
	if pending.dir == nil {
		t.Fatal("the sync does not cover the name of the spare file")
	}
	s.ok(os.RemoveAll(s.options.Path))
	s.ok(pending.Sync())
}

func TestTheDirectoryIsMadeAgainOnlyWhereItWas(t *testing.T) {
	for cause, harm := range map[string]func(s *store){
		"another process holds": func(s *store) {
			s.ok(os.RemoveAll(s.options.Path))
			other, err := Open(s.options)
			s.ok(err)
			s.t.Cleanup(func() { other.Close() })
		},
		"lies on another file system": func(s *store) {
			s.ok(os.RemoveAll(s.options.Path))
			s.ok(os.Symlink(otherFileSystem(s.t, filepath.Dir(s.options.Path)), s.options.Path))
		},
		"the directory above it": func(s *store) {
			s.dir.options.Disk = true
			s.ok(os.RemoveAll(filepath.Dir(s.options.Path)))
		},
	} {
		t.Run(cause, func(t *testing.T) {
			s := newStore(t, 8<<10, 64<<10)
			harm(s)
			s.ok(s.writer.Check())
			if _, _, err := s.writer.PrepareRotation(); !errors.Is(err, ErrVanished) || !strings.Contains(err.Error(), cause) {
				t.Fatalf("PrepareRotation says %v", err)
			}
			s.ok(s.writer.Write([]raftlog.Frame{newLog(1).Image()})) // the store goes on with the open file
		})
	}
}

// otherFileSystem returns a new directory on another file system than that of dir.
func otherFileSystem(t testing.TB, dir string) string {
	here, err := os.Stat(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, parent := range []string{"/dev/shm", "/var/tmp"} {
		if there, err := os.Stat(parent); err != nil || deviceOf(there) == deviceOf(here) {
			continue
		}
		other, err := os.MkdirTemp(parent, "segment")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { os.RemoveAll(other) })
		return other
	}
	t.Skip("needs a tmpfs at /dev/shm, and TMPDIR on a disk")
	return ""
}
