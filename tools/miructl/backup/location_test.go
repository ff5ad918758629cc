package backup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// stepped calls a function before each listing and write. Its error fails that step.
type stepped struct {
	Location
	before func() error
}

func (s stepped) List(ctx context.Context, match func(string) bool) (map[string]int64, error) {
	if err := s.before(); err != nil {
		return nil, err
	}
	return s.Location.List(ctx, match)
}

func (s stepped) WriteFile(ctx context.Context, name string, data []byte) error {
	if err := s.before(); err != nil {
		return err
	}
	return s.Location.WriteFile(ctx, name, data)
}

// steps is how many a backup with one attachment takes.
const steps = 8

func withUsers(text string) Options {
	return Options{Cluster: text, Attachments: Attachments{UsersAttachment: []byte(text)}}
}

// The second backup runs whole before each step of the first. They have no parts, whose exclusive
// creation would protect a directory, but not S3.
func TestOfTwoConcurrentBackupsOneIsRefused(t *testing.T) {
	for at := range steps {
		dir, step := t.TempDir(), 0
		second := errors.New("the second backup has not run")
		_, first := Create(t.Context(), &source{}, stepped{Directory(dir), func() error {
			if step == at {
				_, second = Create(t.Context(), &source{}, Directory(dir), withUsers("second"), new(bulk.Progress))
			}
			step++
			return nil
		}}, withUsers("first"), new(bulk.Progress))
		if (first == nil) == (second == nil) || !strings.Contains(errors.Join(first, second).Error(), "choose another location") {
			t.Fatalf("at step %d: the first ends with %v, the second with %v", at, first, second)
		}
		m, err := ReadManifest(t.Context(), Directory(dir))
		if err != nil {
			t.Fatal(err)
		}
		if attached, err := m.Check(t.Context(), Directory(dir)); err != nil ||
			string(attached[UsersAttachment]) != m.Cluster || (m.Cluster == "first") != (first == nil) {
			t.Errorf("at step %d: the backup of %s has %q, %v", at, m.Cluster, attached, err)
		}
	}
}

func TestABackupHasNoManifestBeforeItsEndAndNoFilesAfterAFailure(t *testing.T) {
	broken := errors.New("broken")
	for at := range steps {
		dir, step := t.TempDir(), 0
		_, err := Create(t.Context(), &source{records: thousand()[:3]}, stepped{Directory(dir), func() error {
			if _, err := ReadManifest(t.Context(), Directory(dir)); !errors.Is(err, ErrNoBackup) && step < steps-1 {
				t.Errorf("killed before step %d: %v", step, err)
			}
			if step++; step > at {
				return broken
			}
			return nil
		}}, withUsers("{}"), new(bulk.Progress))
		if left, _ := os.ReadDir(dir); !errors.Is(err, broken) || len(left) > 0 {
			t.Errorf("failed at step %d: %v, and left %v", at, err, left)
		}
	}
}

func TestAttachmentsArePrivateAndChecked(t *testing.T) {
	create := func(users string) string {
		dir := filepath.Join(t.TempDir(), "b")
		if _, err := Create(t.Context(), &source{records: thousand()[:3]}, Directory(dir), withUsers(users), new(bulk.Progress)); err != nil {
			t.Fatal(err)
		}
		return dir + "/"
	}
	other, users := create("other"), attachmentName(UsersAttachment)
	if info, err := os.Stat(other + users); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file with the hashes: %v, %v", info, err)
	}
	for says, spoil := range map[string]func(dir string){
		users + ": the backup is damaged: its checksum":           func(dir string) { os.WriteFile(dir+users, []byte("[]"), 0o600) },
		users + ": the backup is damaged: the file is missing":    func(dir string) { os.Remove(dir + users) },
		sumsName + ": the backup is damaged: the file is missing": func(dir string) { os.Remove(dir + users); os.Remove(dir + sumsName) },
		"miruvor-more.json": func(dir string) { os.WriteFile(dir+"miruvor-more.json", nil, 0o600) },
		manifestName:        func(dir string) { os.Rename(other+users, dir+users); os.Rename(other+sumsName, dir+sumsName) },
	} {
		dir := create("{}")
		spoil(dir)
		m, err := ReadManifest(t.Context(), Directory(dir))
		if err == nil {
			err = m.Verify(t.Context(), Directory(dir), new(bulk.Progress))
		}
		if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), says) {
			t.Errorf("%v; want %q", err, says)
		}
	}
}
