package durable_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/internal/testutil/fsynctest"
)

func TestWriteFileReplacesAFileAndLeavesNoOther(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	path := filepath.Join(dir, "file")
	for _, want := range []string{"the first text", "the next"} {
		if err := durable.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := durable.WriteFile(path, []byte(want), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(path); err != nil || string(got) != want {
			t.Errorf("read %q, %v; want %q", got, err, want)
		}
	}
	if err := durable.WriteFile(dir, nil, 0o600); err == nil {
		t.Error("a file replaced a directory")
	}
	for _, d := range []string{dir, filepath.Dir(dir)} {
		if entries, err := os.ReadDir(d); err != nil || len(entries) != 1 {
			t.Errorf("%s holds %v, %v; want one entry", d, entries, err)
		}
	}
}

func TestMkdirAllSyncsEveryNameOfThePath(t *testing.T) {
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		if err := os.Mkdir(disk.Path("unsynced"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := durable.MkdirAll(disk.Path("unsynced/a/b"), 0o700); err != nil {
			t.Fatal(err)
		}
		disk.WantNames("unsynced/a/b")
	})
}

func TestWriteFileSyncsTheContentsBeforeTheName(t *testing.T) {
	fsynctest.Run(t, func(disk *fsynctest.Disk) {
		if err := durable.WriteFile(disk.Path("file"), []byte("text"), 0o600); err != nil {
			t.Fatal(err)
		}
		disk.WantDurable("file")
		disk.WantSyncs("file.tmp", ".: file")
	})
}
