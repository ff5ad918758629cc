package backup

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

func TestAnInconsistentManifestIsDamaged(t *testing.T) {
	_, m := kept(t, thousand()[:200])
	for name, spoil := range map[string]func(*Manifest){
		"a key more":           func(m *Manifest) { m.Keys++ },
		"a file less":          func(m *Manifest) { m.Files = m.Files[1:] },
		"a name that leads up": func(m *Manifest) { m.Files[0].Name = "../part-000001" },
		"half a sum":           func(m *Manifest) { m.Files[0].SHA256 = m.Files[0].SHA256[:32] },
		"a collection":         func(m *Manifest) { m.Collections = 1 },
		"more expiring":        func(m *Manifest) { m.Expiring = m.Keys + 1 },
	} {
		bad := m
		bad.Files = append([]File(nil), m.Files...)
		spoil(&bad)
		text, err := json.Marshal(bad)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := parseManifest(text); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The clock is set back during the backup.
func TestABackupSurvivesAClockStep(t *testing.T) {
	_, m := kept(t, thousand()[:2])
	m.Ended = m.Started.Add(-time.Hour)
	text, err := json.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := parseManifest(text); err != nil {
		t.Error(err)
	}
}

func TestANewerFormatIsRefused(t *testing.T) {
	_, err := parseManifest([]byte(`{"format": 99, "novelty": true}`))
	if err == nil || errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "format 99") {
		t.Error(err)
	}
}

func TestADirectoryWithoutAManifestIsNoBackup(t *testing.T) {
	if _, err := ReadManifest(t.Context(), Directory(t.TempDir())); !errors.Is(err, ErrNoBackup) {
		t.Error(err)
	}
}

func TestExistingFilesAreNotOverwritten(t *testing.T) {
	dir, _ := kept(t, thousand()[:1])
	other := t.TempDir()
	if err := os.WriteFile(filepath.Join(other, partName(0)), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, d := range []string{dir, other} {
		if _, err := Create(t.Context(), &source{records: thousand()}, Directory(d), Options{}, new(bulk.Progress)); err == nil {
			t.Errorf("%s was written to", d)
		}
	}
	if _, err := ReadManifest(t.Context(), Directory(dir)); err != nil {
		t.Errorf("the backup that was there: %v", err)
	}
}

// 192 KiB at 256 KiB per second, with a burst of 64 KiB, take half a second.
func TestTheRateLimitAppliesFromTheStart(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		p, begin := newRateLimiter(256<<10), time.Now()
		for range 3 {
			if err := p.wait(t.Context(), 64<<10); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(begin); took < 490*time.Millisecond {
			t.Errorf("192 KiB took %v", took)
		}
	})
}

func FuzzManifest(f *testing.F) {
	f.Add([]byte(`{"format":1,"cluster":"a","started":"2026-01-01T00:00:00Z","ended":"2026-01-01T00:00:00Z","files":[]}`))
	f.Add([]byte(`{"format":2}`))
	f.Add([]byte(`{"format":1,"keys":1,"bytes":1,"stored":1,` +
		`"files":[{"name":"part-000001","keys":1,"bytes":1,"stored":1,"sha256":"` + strings.Repeat("0", 64) + `"}]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		m, err := parseManifest(text)
		if err != nil {
			return
		}
		again, err := json.Marshal(m)
		if err != nil {
			t.Skip("a time that JSON cannot write")
		}
		if _, err := parseManifest(again); err != nil {
			t.Errorf("%s was read, and is refused once written: %v", again, err)
		}
		for i, file := range m.Files {
			if file.Name != partName(i) {
				t.Errorf("file %d is %q", i, file.Name)
			}
		}
	})
}

func FuzzReader(f *testing.F) {
	dir := f.TempDir()
	file, err := Directory(dir).Create(partName(0))
	if err != nil {
		f.Fatal(err)
	}
	p, err := newPart(file, partName(0), nil, 0)
	if err != nil {
		f.Fatal(err)
	}
	for _, r := range thousand()[:5] {
		if err := p.add(&kvpb.Record{Key: r.Key, Value: r.Value}); err != nil {
			f.Fatal(err)
		}
	}
	u := newUploads(f.Context(), uploadBytes)
	if _, err := p.finish(u); err != nil || u.wait() != nil {
		f.Fatal(err)
	}
	whole, err := os.ReadFile(filepath.Join(dir, partName(0)))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(whole)
	f.Add(whole[:len(magic)])
	f.Add(whole[:len(whole)-1])
	f.Fuzz(func(t *testing.T, text []byte) {
		r := &partReader{from: bytes.NewReader(text), readMode: readMode{ahead: 2}}
		var last []byte
		for {
			record, err := r.next()
			if err != nil {
				return
			}
			order := bytes.Compare(record.Key, last)
			if order < 0 || len(record.Key) > command.MaxKey || (!isPiece(record) && (order == 0 || len(record.Value) > command.MaxValue)) {
				t.Fatalf("key %q of %d bytes behind %q", record.Key, len(record.Value), last)
			}
			last = record.Key
		}
	})
}
