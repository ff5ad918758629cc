package rocks

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/miruvor/miruvor/internal/disk/durable"
)

// RocksDB can mistake a corrupt MANIFEST for one whose last write was interrupted. This happens if the file was
// truncated, or if a record near its end has a flipped bit in the length field. RocksDB then opens without the newest
// tables and deletes them, which silently loses data. The engine therefore saves the length and checksum of the
// MANIFEST's synced part. Open verifies both before RocksDB changes anything (R47).

// checksumName is the name of the file that Open uses to verify RocksDB's MANIFEST. The file holds the length and
// checksum of the MANIFEST's synced part, and the MANIFEST's name. A second checksum at the end protects the file
// itself.
const checksumName = "CHECKSUM"

// manifestPrefix holds the checksum of the first "length" bytes of the named RocksDB MANIFEST file.
type manifestPrefix struct {
	name   string
	length int64
	sum    uint32
}

// Write updates p's length and checksum with the next bytes of the MANIFEST. It implements io.Writer.
func (p *manifestPrefix) Write(data []byte) (int, error) {
	p.length += int64(len(data))
	p.sum = crc32.Update(p.sum, crc32.IEEETable, data)
	return len(data), nil
}

func (p *manifestPrefix) encode() []byte {
	record := binary.LittleEndian.AppendUint64(nil, uint64(p.length))
	record = binary.LittleEndian.AppendUint32(record, p.sum)
	record = append(record, p.name...)
	return binary.LittleEndian.AppendUint32(record, crc32.ChecksumIEEE(record))
}

// recordedPrefix reads the CHECKSUM file. It returns false if the CHECKSUM file is missing or corrupt.
func recordedPrefix(dir string) (manifestPrefix, bool) {
	record, err := os.ReadFile(filepath.Join(dir, checksumName))
	end := len(record) - crc32.Size
	if err != nil || end < 12 || binary.LittleEndian.Uint32(record[end:]) != crc32.ChecksumIEEE(record[:end]) {
		return manifestPrefix{}, false
	}
	return manifestPrefix{
		length: int64(binary.LittleEndian.Uint64(record)), sum: binary.LittleEndian.Uint32(record[8:]), name: string(record[12:end]),
	}, true
}

func openManifest(dir string) (*os.File, error) {
	current, err := os.ReadFile(filepath.Join(dir, "CURRENT"))
	if err != nil {
		return nil, err
	}
	return os.Open(filepath.Join(dir, strings.TrimSpace(string(current))))
}

// checkManifest fails if the beginning of the MANIFEST does not match the saved length and checksum.
func checkManifest(dir string) error {
	want, ok := recordedPrefix(dir)
	if !ok {
		return nil
	}
	f, err := openManifest(dir)
	if err != nil {
		return nil // listFamilies reports this error later
	}
	defer f.Close()
	found := manifestPrefix{name: filepath.Base(f.Name())}
	if found.name != want.name {
		return nil // RocksDB has begun a new MANIFEST, to which the saved checksum does not apply
	}
	if _, err := io.Copy(&found, io.LimitReader(f, want.length)); err != nil {
		return unusable(dir, err)
	}
	if found != want {
		return unusable(dir, fmt.Errorf("%s no longer has the %d bytes that were synced to it", want.name, want.length))
	}
	return nil
}

// manifestRecorder saves the length and checksum of RocksDB's MANIFEST to a separate file as the MANIFEST grows.
type manifestRecorder struct {
	mu       sync.Mutex
	recorded manifestPrefix
	failing  bool
}

// recordManifest saves the length and checksum of the MANIFEST's durable part. A failure is only logged, because the
// values that were saved earlier are still valid.
func (e *Engine) recordManifest() {
	r := &e.manifest
	r.mu.Lock()
	defer r.mu.Unlock()
	err := r.record(e.config.Dir)
	if err != nil && !r.failing {
		e.config.Log.Warn("cannot record the checksum of RocksDB's MANIFEST; check the disk", "cause", err)
	}
	r.failing = err != nil
}

func (r *manifestRecorder) record(dir string) error {
	f, err := openManifest(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	next := r.recorded
	if name := filepath.Base(f.Name()); name != next.name {
		next = manifestPrefix{name: name}
	}
	info, err := f.Stat()
	if err != nil || info.Size() <= next.length {
		return err
	}
	_, err = io.Copy(&next, io.NewSectionReader(f, next.length, info.Size()-next.length))
	// Sync the MANIFEST before saving its length. RocksDB may not have synced its last write yet, and losing that
	// write in a power cut must not look like damage.
	if err := errors.Join(err, f.Sync()); err != nil {
		return err
	}
	if err := durable.WriteFile(filepath.Join(dir, checksumName), next.encode(), 0o600); err != nil {
		return err
	}
	r.recorded = next
	return nil
}
