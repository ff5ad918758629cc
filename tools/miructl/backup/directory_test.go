package backup

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

func TestADirectoryIsRefusedOnlyIfItHasBackupFiles(t *testing.T) {
	for name, refusal := range map[string]string{
		"lost+found": "", ".snapshot": "", "System Volume Information": "", "part-list": "", "users.json": "", "SHA256SUMS": "",
		"miruvor-abc.claim": "cut off", attachmentName(UsersAttachment): "cut off",
		manifestName: "holds a backup already", manifestName + ".tmp": "cut off", partName(6): "cut off",
		"term-000001-a": "a continuous backup", "term-000001-a.claim": "a continuous backup",
	} {
		dir := t.TempDir()
		if err := os.Mkdir(filepath.Join(dir, name), 0o700); err != nil {
			t.Fatal(err)
		}
		m, err := Create(t.Context(), &source{records: thousand()[:3]}, Directory(dir), Options{}, new(bulk.Progress))
		if err == nil {
			err = m.Verify(t.Context(), Directory(dir), new(bulk.Progress))
		}
		if (err == nil) != (refusal == "") || (err != nil && !strings.Contains(err.Error(), refusal)) {
			t.Errorf("beside %s: %v; want %q", name, err, refusal)
		}
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Error(err)
		}
	}
}

func TestAReadOnlyDirectoryNamesTheSettingOfSystemd(t *testing.T) {
	cause := &os.PathError{Op: "open", Path: "/mnt/backups/file", Err: syscall.EROFS}
	if err := (&directory{path: "/mnt/backups"}).explain(cause); !errors.Is(err, cause) || !strings.Contains(err.Error(), "ReadWritePaths") {
		t.Error(err)
	}
}

func TestABackupStopsBeforeItsDiskIsFull(t *testing.T) {
	dir := t.TempDir()
	var p bulk.Progress
	filling := func(string) (free, total uint64) { return uint64(reserveBytes + 1000 - p.Bytes.Load()), 1 << 40 }
	_, err := Create(t.Context(), &source{records: thousand()}, &directory{path: dir, space: filling}, Options{}, &p)
	if err == nil || !strings.Contains(err.Error(), dir+" is full") || p.Records.Load() == 0 {
		t.Errorf("after %d records: %v", p.Records.Load(), err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}
