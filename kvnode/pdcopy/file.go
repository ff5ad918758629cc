package pdcopy

import (
	"bufio"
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
	// arrive, because changes can double the file.
	maxBytes = 32 << 20
)

// file is the on-disk copy of the placement driver's records. It is compressed with gzip, which also provides a
// checksum. The comment field of the gzip header holds the format version and the ID of the data directory.
//
// Each move of a replica changes a record, which every store must save. So changes are appended as further gzip
// members, until they are as large as the first. The file is still one gzip stream of one message, because protobuf
// merges concatenated messages.
type file struct {
	dir, directoryID string
	// size is the length of the file as this process has left it. room is how many uncompressed bytes it may append.
	size, room int
	packer     *gzip.Writer // reused, because it has a megabyte of tables
}

func (f *file) path() string  { return filepath.Join(f.dir, FileName) }
func (f *file) label() string { return fmt.Sprintf("format %d of directory %s", Format, f.directoryID) }

func (f *file) read() (*pdpb.RecordsCopy, error) {
	stored, err := os.Open(f.path())
	if err != nil {
		return nil, err
	}
	defer stored.Close()
	var plain []byte
	for members := bufio.NewReader(stored); ; {
		member, err := f.readMember(members, maxBytes-len(plain))
		// A crash can cut the last change short. The store has followed no instruction that depends on it.
		if len(plain) > 0 && (errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)) {
			c := &pdpb.RecordsCopy{}
			return c, proto.Unmarshal(plain, c)
		}
		if err != nil {
			return nil, err
		}
		plain = append(plain, member...)
	}
}

func (f *file) readMember(from *bufio.Reader, limit int) ([]byte, error) {
	packed, err := gzip.NewReader(from)
	if err != nil {
		return nil, err
	}
	if packed.Comment != f.label() {
		return nil, fmt.Errorf("it is %q, not %q", packed.Comment, f.label())
	}
	packed.Multistream(false)
	plain, err := io.ReadAll(io.LimitReader(packed, int64(limit)))
	if len(plain) == limit {
		return nil, errors.New("it is too large")
	}
	return plain, err
}

// write replaces the file.
func (f *file) write(c *pdpb.RecordsCopy) error {
	f.room = 0
	member, err := f.pack(c)
	if err != nil {
		return err
	}
	if err := durable.WriteFile(f.path(), member, 0o600); err != nil { // private, because the records hold password hashes
		return err
	}
	f.size, f.room = len(member), proto.Size(c)
	return nil
}

// extend appends the records that have changed since the last write or extension. If it returns false, the caller must
// replace or remove the file.
func (f *file) extend(changes *pdpb.RecordsCopy) bool {
	room := f.room - proto.Size(changes)
	f.room = 0
	if room <= 0 {
		return false
	}
	member, err := f.pack(changes)
	if err != nil {
		return false
	}
	stored, err := os.OpenFile(f.path(), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return false
	}
	defer stored.Close()
	// An older file that was put in its place would get the newest version, but lack some changes.
	if info, err := stored.Stat(); err != nil || info.Size() != int64(f.size) {
		return false
	}
	if _, err := stored.Write(member); err != nil || stored.Sync() != nil {
		return false
	}
	f.size, f.room = f.size+len(member), room
	return true
}

func (f *file) pack(c *pdpb.RecordsCopy) ([]byte, error) {
	plain, err := proto.Marshal(c)
	if err != nil {
		return nil, err
	}
	var member bytes.Buffer
	if f.packer == nil {
		f.packer, _ = gzip.NewWriterLevel(nil, gzip.BestSpeed) // cannot fail, because the compression level is valid
	}
	f.packer.Reset(&member)
	f.packer.Comment = f.label()
	if _, err := f.packer.Write(plain); err != nil {
		return nil, err
	}
	err = f.packer.Close()
	return member.Bytes(), err
}

func (f *file) remove() error {
	if err := os.Remove(f.path()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return durable.SyncDir(f.dir)
}
