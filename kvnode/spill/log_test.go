package spill_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/miruvor/miruvor/kvnode/spill"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

type fixture struct {
	*testing.T
	path string
	free uint64
	dir  *spill.Dir
	log  *spill.Log
}

// newFixture holds the entries 11 to 2000, in several files.
func newFixture(t *testing.T) *fixture {
	f := &fixture{T: t, path: filepath.Join(t.TempDir(), "spill"), free: 1 << 30}
	f.dir = spill.NewDir(spill.Options{Path: f.path, BlockBytes: 500, FreeBytes: func() uint64 { return f.free }})
	f.log = f.dir.NewLog("shard-1")
	f.must(f.log.Append(entries(10, 700)))
	f.must(f.log.Append(entries(700, 2000)))
	return f
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func entries(after, last uint64) raftlog.Slice {
	s := raftlog.Slice{After: raftlog.Position{Index: after, Term: after / 2}}
	for i := after + 1; i <= last; i++ {
		s.Entries = append(s.Entries, raftmsg.Entry{Index: i, Term: i / 2, Data: fmt.Appendf(nil, "%0100d", i)}.Raft())
	}
	return s
}

// has reports whether a read returns entries, and checks them.
func (f *fixture) has(after uint64) bool {
	f.Helper()
	s, err := f.log.Read(after, 1000)
	f.must(err)
	if len(s.Entries) == 0 {
		return false
	}
	if len(s.Entries) > 10 || !reflect.DeepEqual(s, entries(after, s.Last().Index)) {
		f.Fatalf("a read of 1000 bytes after %d returns %v", after, s)
	}
	return true
}

func (f *fixture) files() []string {
	paths, err := filepath.Glob(filepath.Join(f.path, "*"))
	f.must(err)
	return paths
}

func (f *fixture) expectEmpty() {
	f.Helper()
	if f.has(1999) || f.dir.Bytes() != 0 || len(f.files()) > 0 {
		f.Errorf("the log is not empty: %d bytes in %v", f.dir.Bytes(), f.files())
	}
}

func TestAReadBeginsAtAnyIndex(t *testing.T) {
	f := newFixture(t)
	for after := range uint64(2002) {
		if want := 10 <= after && after < 2000; f.has(after) != want {
			t.Fatalf("entries after %d: got %v, want %v", after, !want, want)
		}
	}
}

func TestTrimRemovesOnlyFilesThatAreNotNeeded(t *testing.T) {
	f := newFixture(t)
	f.must(f.log.Trim(1500))
	if f.has(10) || !f.has(1500) || len(f.files()) != 1 {
		t.Errorf("has 11: %v, has 1501: %v, files: %v", f.has(10), f.has(1500), f.files())
	}
	f.must(f.log.Trim(2000))
	f.expectEmpty()
}

func TestEntriesBehindAGapReplaceTheLog(t *testing.T) {
	f := newFixture(t)
	f.must(f.log.Append(entries(2001, 2010)))
	if f.has(1999) || f.has(2000) || !f.has(2001) {
		t.Error("the log does not begin behind the gap")
	}
}

func TestDamageFailsTheReadAndEmptiesTheLog(t *testing.T) {
	for name, damage := range map[string]func(paths []string) error{
		"deleted":   func(paths []string) error { return os.Remove(paths[0]) },
		"truncated": func(paths []string) error { return os.Truncate(paths[0], 50) },
		"swapped":   func(paths []string) error { return os.Rename(paths[1], paths[0]) },
		"one bit": func(paths []string) error {
			data, err := os.ReadFile(paths[0])
			if err != nil {
				return err
			}
			data[50] ^= 1
			return os.WriteFile(paths[0], data, 0o600)
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.must(damage(f.files()))
			if got, err := f.log.Read(10, 1); err == nil {
				t.Fatalf("the read returns %v", got)
			}
			f.expectEmpty()
		})
	}
}

func TestTheFilesLeaveMostOfTheDiskFree(t *testing.T) {
	f := newFixture(t)
	f.free = 3 * uint64(f.dir.Bytes())
	if err := f.log.Append(entries(2000, 2001)); !errors.Is(err, spill.ErrNoRoom) {
		t.Fatalf("got %v, want ErrNoRoom", err)
	}
	f.expectEmpty()
}

func TestAStartRemovesOnlyItsOwnKindOfFiles(t *testing.T) {
	f := newFixture(t)
	foreign := filepath.Join(f.path, "notes.txt")
	f.must(os.WriteFile(foreign, nil, 0o600))
	f.must(spill.NewDir(spill.Options{Path: f.path}).RemoveFiles())
	if left := f.files(); len(left) != 1 || left[0] != foreign {
		t.Errorf("%v are left, want only %s", left, foreign)
	}
}
