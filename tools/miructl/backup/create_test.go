package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// source is a sorted list whose scans break after so many records; 0: never.
type source struct {
	bulk.Collections // nil: it has only strings

	records []client.Record
	breaks  int
	failure error
}

func (s *source) Scan(_ context.Context, r client.Range) iter.Seq2[client.Record, error] {
	return func(yield func(client.Record, error) bool) {
		shown := 0
		for _, record := range s.records {
			if bytes.Compare(record.Key, r.Start) < 0 {
				continue
			}
			if s.breaks > 0 && shown == s.breaks {
				yield(client.Record{}, s.failure)
				return
			}
			shown++
			if !yield(record, nil) {
				return
			}
		}
	}
}

func thousand() []client.Record {
	var all []client.Record
	for i := range 1_000 {
		r := client.Record{Key: fmt.Appendf(nil, "key-%06d", i), Value: bytes.Repeat([]byte{byte(i)}, i*7), Version: uint64(i + 1)}
		if i%10 == 0 {
			r.Expiry = time.UnixMilli(int64(4e12) + int64(i))
		}
		all = append(all, r)
	}
	return all
}

var lost = &client.Error{Kind: kvpb.Kind_KIND_UNKNOWN, Reason: kvpb.Reason_REASON_CONNECTION_LOST, Message: "gone"}

// Scans break every 300 records and parts are small. Each record must be read back once,
// unchanged.
func TestABackupRoundTripsDespiteBrokenScans(t *testing.T) {
	from := &source{records: thousand(), breaks: 300, failure: lost}
	dir := filepath.Join(t.TempDir(), "b")
	var p bulk.Progress
	made, err := Create(t.Context(), from, Directory(dir), Options{Cluster: "abc", PartBytes: 1 << 10}, &p)
	if err != nil {
		t.Fatal(err)
	}
	m, err := ReadManifest(t.Context(), Directory(dir))
	if err != nil || m.Keys != 1_000 || m.Expiring != 100 || len(m.Files) < 2 || len(made.Files) != len(m.Files) || p.Retries.Load() != 3 {
		t.Fatalf("%+v, %d retries, %v", m, p.Retries.Load(), err)
	}
	if err := m.Verify(t.Context(), Directory(dir), new(bulk.Progress)); err != nil {
		t.Fatal(err)
	}
	i := 0
	for r, err := range m.records(t.Context(), Directory(dir)) {
		if err != nil {
			t.Fatal(err)
		}
		want := from.records[i]
		if !bytes.Equal(r.Key, want.Key) || !bytes.Equal(r.Value, want.Value) || r.Version != want.Version ||
			(r.ExpiryMs != 0) != !want.Expiry.IsZero() || (r.ExpiryMs != 0 && int64(r.ExpiryMs) != want.Expiry.UnixMilli()) {
			t.Fatalf("record %d is %q, version %d, expiry %d; want %q, %d, %v", i, r.Key, r.Version, r.ExpiryMs, want.Key, want.Version, want.Expiry)
		}
		i++
	}
	if i != 1_000 {
		t.Errorf("%d records came back", i)
	}
}

func TestAnyCorruptionOrTruncationOfAPartIsDetected(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "b")
	m, err := Create(t.Context(), &source{records: thousand()[:20]}, Directory(dir), Options{}, new(bulk.Progress))
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, partName(0))
	whole, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	refused := func(what string, text []byte) {
		t.Helper()
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := m.Verify(t.Context(), Directory(dir), new(bulk.Progress)); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", what, err)
		}
	}
	for i := range whole {
		flipped := bytes.Clone(whole)
		flipped[i] ^= 1
		refused(fmt.Sprintf("byte %d flipped", i), flipped)
		refused(fmt.Sprintf("cut at byte %d", i), whole[:i])
	}
	refused("a byte too many", append(bytes.Clone(whole), 0))
}

func TestAFailedOrInterruptedBackupLeavesNoFiles(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	refusal := &client.Error{Kind: kvpb.Kind_KIND_REFUSED, Reason: kvpb.Reason_REASON_INVALID_ARGUMENT}
	for name, run := range map[string]func(dir string) error{
		"refused": func(dir string) error {
			_, err := Create(t.Context(), &source{records: thousand(), breaks: 10, failure: refusal}, Directory(dir), Options{}, new(bulk.Progress))
			return err
		},
		"interrupted": func(dir string) error {
			_, err := Create(ctx, &source{records: thousand()}, Directory(dir), Options{}, new(bulk.Progress))
			return err
		},
	} {
		dir := filepath.Join(t.TempDir(), "b")
		if err := run(dir); err == nil {
			t.Errorf("%s: no error", name)
		} else if name == "interrupted" && err.Error() != "interrupted; its files were removed" {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: the directory is still there: %v", name, err)
		}
	}
}

func TestTheManifestOfAHugeBackupStaysReadable(t *testing.T) {
	to, files := Directory(t.TempDir()), 0
	for stored := int64(0); stored < 1<<50; files++ {
		stored += to.PartBytes(files)
	}
	f := File{Name: partName(maxParts), Keys: 1e9, Bytes: 1e11, Stored: to.PartBytes(maxParts), SHA256: sumOf(nil)}
	one, _ := json.MarshalIndent(Manifest{Files: []File{f}}, "", "  ")
	two, _ := json.MarshalIndent(Manifest{Files: []File{f, f}}, "", "  ")
	if size := len(one) + maxParts*(len(two)-len(one)); files > maxParts || size > maxManifestBytes {
		t.Errorf("a PiB takes %d files, and the longest manifest %d bytes", files, size)
	}
	_, err := createWith(t.Context(), to, Options{}, new(bulk.Progress), func(c *creation) error {
		c.manifest.Files = make([]File, maxParts)
		return errors.Join(c.writeRecord(t.Context(), &kvpb.Record{Key: []byte("k")}), errStopped)
	})
	if !strings.Contains(err.Error(), "--exclude-namespace") {
		t.Errorf("one file too many: %v", err)
	}
}

func TestABackupFailsIfARestoreCouldNotReadItsManifest(t *testing.T) {
	slowtest.Skip(t)
	to := Directory(t.TempDir())
	_, err := createWith(t.Context(), to, Options{}, new(bulk.Progress), func(c *creation) error {
		c.manifest.Excluded = Excluded{strings.Repeat("n", maxManifestBytes)}
		return nil
	})
	if err == nil || !strings.Contains(err.Error(), "could not read a manifest") {
		t.Errorf("got %v", err)
	}
	if _, err := ReadManifest(t.Context(), to); !errors.Is(err, ErrNoBackup) {
		t.Errorf("what the backup has left: %v", err)
	}
}
