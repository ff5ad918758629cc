package etcdmove

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

// A snapshot is a bbolt database, followed by its SHA-256. The database's first page has these fields.
const (
	boltMagic                           = "\xed\xda\x0c\xed"
	magicAt, pageSizeAt, pagesAt        = 16, 24, 56
	startBytes, smallestPageBytes int64 = 512, 512
)

var errTruncated = errors.New("is truncated: copy it again")

// open returns the snapshot as a plain file whose checksum is right. Its errors continue the file's name.
func (f File) open(ctx context.Context, terminal admin.Terminal) (_ *os.File, release func(), err error) {
	stream, size := f.Stdin, int64(-1)
	if f.Path != "-" {
		file, err := importer.OpenInterruptibly(ctx, f.Path)
		if err != nil {
			return nil, nil, fmt.Errorf("cannot be opened: %w", withoutPath(err))
		}
		info, err := file.Stat()
		switch {
		case err != nil:
		case info.IsDir():
			err = errors.New("is a directory: name a file that etcdctl snapshot save has written")
		case info.Mode().IsRegular() && isBolt(startOf(file)):
			if err = verify(ctx, terminal, file, info.Size()); err == nil {
				return file, func() { file.Close() }, nil
			}
		case info.Mode().IsRegular():
			size = info.Size()
		}
		defer file.Close()
		if err != nil {
			return nil, nil, err
		}
		stream = file
	}
	spool, err := bulk.NewSpool()
	if err != nil {
		return nil, nil, notCopied(err)
	}
	if size, err = stage(ctx, terminal, stream, size, spool); err == nil {
		err = verify(ctx, terminal, spool.File(), size)
	}
	if err != nil {
		spool.Close()
		return nil, nil, err
	}
	return spool.File(), spool.Close, nil
}

func withoutPath(err error) error {
	if named, ok := errors.AsType[*os.PathError](err); ok {
		return named.Err
	}
	return err
}

func startOf(file *os.File) []byte {
	start := make([]byte, startBytes)
	n, _ := file.ReadAt(start, 0) // The next read reports the error.
	return start[:n]
}

func hasAt(start []byte, at int, text string) bool {
	return len(start) >= at && bytes.HasPrefix(start[at:], []byte(text))
}

func isBolt(start []byte) bool { return hasAt(start, magicAt, boltMagic) }

// stage copies the snapshot of a pipe or a packed file.
func stage(ctx context.Context, terminal admin.Terminal, stream io.Reader, streamBytes int64, to *bulk.Spool) (size int64, err error) {
	var done counter
	terminal.Notef("copying the snapshot to a temporary file")
	defer terminal.ShowBytes(streamBytes, done.Load)()
	u := unpacker{to: to}
	err = u.unpack(ctx, io.TeeReader(bulk.Interruptible(ctx, stream), &done), 0)
	return u.size, err
}

// verify checks the length and the checksum of a file that begins like a bbolt database.
func verify(ctx context.Context, terminal admin.Terminal, file *os.File, size int64) error {
	start := startOf(file)
	if int64(len(start)) < startBytes {
		return errTruncated
	}
	// The fields only choose the message, so it does not matter if they are damaged.
	pages := int64(binary.LittleEndian.Uint32(start[pageSizeAt:])) * int64(binary.LittleEndian.Uint64(start[pagesAt:]))
	damaged := errors.New("is damaged, because its checksum does not match: copy it again as a binary file, or use another snapshot")
	switch rest := size % smallestPageBytes; {
	case rest == 0 && size >= pages:
		return errors.New("has no checksum, like a member's own db file, which can lack the latest writes: " +
			"import from the members, or run etcdctl snapshot save. If this file is all that is left, " +
			"first restore it with etcdutl snapshot restore --skip-hash-check, and start that etcd")
	case size < pages+sha256.Size:
		return errTruncated
	case rest != sha256.Size:
		return damaged
	}
	var done counter
	terminal.Notef("verifying the snapshot's checksum")
	defer terminal.ShowBytes(size, done.Load)()
	hash, stored := sha256.New(), make([]byte, sha256.Size)
	_, err := io.Copy(io.MultiWriter(hash, &done), bulk.Interruptible(ctx, io.NewSectionReader(file, 0, size-sha256.Size)))
	if err == nil {
		_, err = file.ReadAt(stored, size-sha256.Size)
	}
	if err != nil {
		return unreadable(err)
	}
	if !bytes.Equal(hash.Sum(nil), stored) {
		return damaged
	}
	return nil
}

// counter counts the bytes that are written to it.
type counter struct{ atomic.Int64 }

func (c *counter) Write(b []byte) (int, error) {
	c.Add(int64(len(b)))
	return len(b), nil
}
