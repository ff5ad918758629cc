package pdcopy

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	// FileName is the name of the copy's file in a data directory.
	FileName = "pd-records"
	// Format is the version of the file's format.
	Format = 1
	// maxBytes bounds what a damaged file can make a store read. It is twice a heartbeat's limit.
	maxBytes = 32 << 20
)

// file is a pdpb.RecordsCopy in gzip, which adds a checksum. The gzip comment has format and owner.
type file struct{ dir, directoryID string }

func (f file) path() string  { return filepath.Join(f.dir, FileName) }
func (f file) label() string { return fmt.Sprintf("format %d of directory %s", Format, f.directoryID) }

func (f file) read() (*pdpb.RecordsCopy, error) {
	stored, err := os.Open(f.path())
	if err != nil {
		return nil, err
	}
	defer stored.Close()
	packed, err := gzip.NewReader(stored)
	if err != nil {
		return nil, err
	}
	if packed.Comment != f.label() {
		return nil, fmt.Errorf("it is %q, not %q", packed.Comment, f.label())
	}
	plain, err := io.ReadAll(io.LimitReader(packed, maxBytes))
	if err != nil {
		return nil, err
	}
	if len(plain) == maxBytes {
		return nil, errors.New("it is too large")
	}
	c := &pdpb.RecordsCopy{}
	return c, proto.Unmarshal(plain, c)
}

func (f file) write(c *pdpb.RecordsCopy) error {
	plain, err := proto.Marshal(c)
	if err != nil {
		return err
	}
	var stored bytes.Buffer
	packed, _ := gzip.NewWriterLevel(&stored, gzip.BestSpeed) // the level is valid
	packed.Comment = f.label()
	if _, err := packed.Write(plain); err != nil {
		return err
	}
	if err := packed.Close(); err != nil {
		return err
	}
	return durable.WriteFile(f.path(), stored.Bytes(), 0o600) // it has the hashes of passwords
}

func (f file) remove() error {
	if err := os.Remove(f.path()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return durable.SyncDir(f.dir)
}
