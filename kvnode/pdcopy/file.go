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
	// FileName names the file that holds a store's copy of the placement driver's records. The file is in the data
	// directory.
	FileName = "pd-records"
	// Format is the version of the file's format.
	Format = 1
	// maxBytes limits how much a store reads when it loads its copy of the placement driver's records. The limit
	// guards against a corrupt file. It is twice the maximum size of a heartbeat response, in which the records
	// arrive.
	maxBytes = 32 << 20
)

// file is the on-disk copy of the placement driver's records. It is compressed with gzip, which also provides a
// checksum. The comment field of the gzip header holds the format version and the ID of the data directory.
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
