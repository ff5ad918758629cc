package etcdmove

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/miruvor/miruvor/tools/miructl/admin/admintest"
)

func gzipped(data []byte) []byte {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write(data)
	w.Close()
	return packed.Bytes()
}

// zipped and tarred name the files by their indexes.
func zipped(files ...[]byte) []byte {
	var packed bytes.Buffer
	archive := zip.NewWriter(&packed)
	for i, data := range files {
		w, _ := archive.Create(fmt.Sprint(i))
		_, _ = w.Write(data)
	}
	archive.Close()
	return packed.Bytes()
}

func tarred(files ...[]byte) []byte {
	var packed bytes.Buffer
	archive := tar.NewWriter(&packed)
	for i, data := range files {
		_ = archive.WriteHeader(&tar.Header{Name: fmt.Sprint(i), Size: int64(len(data))})
		_, _ = archive.Write(data)
	}
	archive.Close()
	return packed.Bytes()
}

func summaryOf(t *testing.T, f File) (Summary, error) {
	read, err := readAll(t.Context(), &admintest.Terminal{}, f, func(*mvccpb.KeyValue) error { return nil })
	return read.Summary, err
}

func TestAFileIsReadOrRefusedByName(t *testing.T) {
	m := startUsedMember(t)
	good, named := m.snapshot(), snapshotOf(t, nil)
	packed, flipped := gzipped(good), slices.Clone(good)
	flipped[len(good)/2]++
	zstdPacked := must[*zstd.Encoder](t)(zstd.NewWriter(nil)).EncodeAll(good, nil)
	for _, c := range []struct {
		data []byte
		want string
	}{
		{good, ""},
		{packed, ""},
		{nil, "is empty"},
		{good[:100], "is truncated"},
		{good[:3*pageBytes], "is truncated"},
		{good[:3*pageBytes+sha256.Size], "is truncated"},
		{good[:len(good)-1], "is truncated"},
		{packed[:len(packed)/2], "is truncated"},
		{packed[:len(packed)-4], "is truncated"},
		{flipped, "checksum does not match"},
		{gzipped(flipped), "checksum does not match"},
		{append(slices.Clone(good), '\n'), "checksum does not match"},
		{must[[]byte](t)(os.ReadFile(filepath.Join(m.dir, "db"))), "has no checksum"},
		{zipped(good), ""},
		{zipped([]byte("{}"), good, nil), ""},
		{zipped(good)[:len(packed)/2], "is truncated"},
		{zipped(good, good), `several databases, such as "0" and "1"`},
		{zipped([]byte("{}")), "is a zip archive in which no file"},
		{gzipped(tarred(gzipped(tarred([]byte("{}"))), packed, gzipped(tarred([]byte("{}"))))), ""},
		{tarred(good)[:len(good)/2], "is truncated"},
		{tarred([]byte("{}")), "is a tar archive in which no file"},
		{tarred(flipped), "checksum does not match"},
		{zstdPacked, ""},
		{zstdPacked[:len(zstdPacked)/2], "is truncated"},
		{gzipped(gzipped(gzipped(gzipped(packed)))), "packed too many times"},
		{[]byte("\xfd7zXZ"), "pipe xz -dc"},
		{[]byte("Salted__"), "is encrypted"},
		{[]byte("<html>Access denied</html>"), "is no snapshot of etcd"},
		{built(t, func(put func(string, []byte, []byte)) { put("logs", []byte("k"), nil) }), "another program"},
		{withChecksum(bytes.ReplaceAll(named[:len(named)-sha256.Size], []byte("3.6.0"), []byte("3.8.0"))), "format of etcd 3.8.0"},
	} {
		for name, f := range map[string]File{"etcd.db": fileOf(t, c.data), "standard input": pipeOf(c.data)} {
			got, err := summaryOf(t, f)
			if c.want == "" && (err != nil || got.Keys != 303) {
				t.Errorf("%s: read %+v: %v", name, got, err)
			}
			if text := fmt.Sprint(err); c.want != "" && (!strings.Contains(text, c.want) || !strings.Contains(text, name)) {
				t.Errorf("%s of %d bytes: got %v, want %q", name, len(c.data), err, c.want)
			}
		}
	}
	for path, want := range map[string]string{m.dir: "is a directory", m.dir + "/none": "no such file"} {
		if _, err := summaryOf(t, File{Path: path}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// A member computes the checksum of whatever its disk returns.
func TestADamagedPageUnderARightChecksumIsAnError(t *testing.T) {
	var kvs []*mvccpb.KeyValue
	for i := range 500 {
		kvs = append(kvs, key(fmt.Sprint(i), int64(2+i), 0))
	}
	good, refused := snapshotOf(t, nil, kvs...), 0
	for at := 2 * pageBytes; at < len(good)-sha256.Size; at += pageBytes {
		for _, from := range []int{0, 16} {
			database := slices.Clone(good[:len(good)-sha256.Size])
			_, _ = rand.NewChaCha8([32]byte{}).Read(database[at+from : at+pageBytes])
			switch got, err := summaryOf(t, pipeOf(withChecksum(database))); {
			case err != nil:
				refused++
			case got.Keys != 500:
				t.Errorf("with damage at %d, it has read %+v", at+from, got)
			}
		}
	}
	if refused < 10 {
		t.Errorf("only %d files were refused", refused)
	}
}

func TestAScratchHoldsMoreThanItsMemory(t *testing.T) {
	s := must[*scratch](t)(newScratch())
	defer s.close()
	const keys = 3 * maxDirtyBytes / pageBytes
	for i := range keys {
		must[any](t)(nil, s.put(fmt.Append(nil, i), []byte{1}))
	}
	if got := s.bucket(); s.tx.ID() < 4 || got.Get([]byte("0")) == nil || got.Get(fmt.Append(nil, keys-1)) == nil {
		t.Errorf("it has lost keys, or made only %d transactions", s.tx.ID())
	}
}
