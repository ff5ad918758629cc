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
	// FileName names the file in a data directory that holds the copy of the placement driver's records.
	FileName = "pd-records"
	// Format is the version of the file's format.
	Format = 1
	// maxBytes bounds what a damaged file can make a store read. It is twice the size limit of a heartbeat message.
	maxBytes = 32 << 20
)

// file stores a pdpb.RecordsCopy in gzip format, which adds a checksum. The gzip comment holds the format version and
// the ID of the data directory.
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
	packed, _ := gzip.NewWriterLevel(&stored, gzip.BestSpeed) // cannot fail, because the compression level is valid
	packed.Comment = f.label()
	if _, err := packed.Write(plain); err != nil {
		return err
	}
	if err := packed.Close(); err != nil {
		return err
	}
	return durable.WriteFile(f.path(), stored.Bytes(), 0o600) // private, because the records hold password hashes
}

func (f file) remove() error {
	if err := os.Remove(f.path()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return durable.SyncDir(f.dir)
}
