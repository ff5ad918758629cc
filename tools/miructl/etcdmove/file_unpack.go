package etcdmove

import (
	"archive/tar"
	"archive/zip"
	"bufio"
	"compress/bzip2"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// maxLayers allows a gzipped snapshot in a compressed archive. It also ends an archive that contains itself.
const maxLayers = 4

// foreignError says that some data is no snapshot. An archive may have such files beside its snapshot.
type foreignError string

func (e foreignError) Error() string { return string(e) }

// unpacker copies the one snapshot within a stream to a temporary file, because bbolt maps its file into memory. It
// knows formats by their content, and refuses other data at once, which may be endless. Its errors continue the file's name.
type unpacker struct {
	to *bulk.Spool
	// size is that of the snapshot, once it is found.
	size int64
	// entry is the archive's file that is being read, and found the one with the snapshot.
	entry, found string
}

func (u *unpacker) unpack(ctx context.Context, stream io.Reader, layers int) error {
	from := bufio.NewReaderSize(stream, 64<<10)
	start, err := from.Peek(int(startBytes))
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return unreadable(err)
	case isBolt(start) && u.size > 0:
		return fmt.Errorf("holds several databases, such as %q and %q: unpack it, and name one", u.found, u.entry)
	case isBolt(start):
		u.found = u.entry
		u.size, err = copyTo(ctx, u.to, from)
		return err
	case layers == maxLayers:
		return foreignError("is packed too many times: unpack it")
	case hasAt(start, 257, "ustar"):
		return u.searchTar(ctx, tar.NewReader(from), layers+1)
	case hasAt(start, 0, "PK\x03\x04"):
		return u.searchZip(ctx, from, layers+1)
	case hasAt(start, 0, "\x1f\x8b"):
		plain, err := gzip.NewReader(from)
		if err != nil {
			return unreadable(err)
		}
		return u.unpack(ctx, plain, layers+1)
	case hasAt(start, 0, "\x28\xb5\x2f\xfd"), hasAt(start, 1, "\x2a\x4d\x18"): // pzstd begins with a skippable frame.
		plain, err := zstd.NewReader(from, zstd.WithDecoderConcurrency(1))
		if err != nil {
			return unreadable(err)
		}
		defer plain.Close()
		return u.unpack(ctx, plain, layers+1)
	case hasAt(start, 0, "BZh"):
		return u.unpack(ctx, bzip2.NewReader(from), layers+1)
	}
	return foreign(start)
}

func (u *unpacker) searchTar(ctx context.Context, archive *tar.Reader, layers int) error {
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return u.endOf("tar")
		}
		if err != nil {
			return unreadable(err)
		}
		if err := u.search(ctx, header.Name, archive, layers); err != nil {
			return err
		}
	}
}

// searchZip copies the archive first, because its list of files is at its end.
func (u *unpacker) searchZip(ctx context.Context, stream io.Reader, layers int) error {
	spool, err := bulk.NewSpool()
	if err != nil {
		return notCopied(err)
	}
	defer spool.Close()
	size, err := copyTo(ctx, spool, stream)
	if err != nil {
		return err
	}
	archive, err := zip.NewReader(spool, size)
	if err != nil {
		return errTruncated
	}
	for _, file := range archive.File {
		content, err := file.Open()
		if err != nil {
			return unreadable(err)
		}
		err = u.search(ctx, file.Name, content, layers)
		content.Close()
		if err != nil {
			return err
		}
	}
	return u.endOf("zip")
}

func (u *unpacker) search(ctx context.Context, name string, content io.Reader, layers int) error {
	u.entry = name
	if err := u.unpack(ctx, content, layers); !errors.As(err, new(foreignError)) {
		return err
	}
	return nil
}

func (u *unpacker) endOf(format string) error {
	if u.size == 0 {
		return foreignError("is a " + format + " archive in which no file can be read as a snapshot of etcd: unpack it, and name the snapshot")
	}
	return nil
}

func copyTo(ctx context.Context, to *bulk.Spool, from io.Reader) (int64, error) {
	// Without the spool's ReadFrom, its Flush reports the errors of writing alone.
	size, err := io.Copy(struct{ io.Writer }{to}, bulk.Interruptible(ctx, from))
	if err := to.Flush(); err != nil {
		return 0, notCopied(err)
	}
	if err != nil {
		return 0, unreadable(err)
	}
	return size, nil
}

func notCopied(err error) error { return fmt.Errorf("cannot be copied to %w", temporaryError(err)) }

func unreadable(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return errTruncated
	}
	return fmt.Errorf("cannot be read to its end (%w): copy it again", withoutPath(err))
}

// foreign names what a file is by its start.
func foreign(start []byte) foreignError {
	if len(start) == 0 {
		return "is empty"
	}
	const encrypted = "is encrypted: decrypt it, or pipe the result into --snapshot-file -"
	for magic, text := range map[string]foreignError{
		"\xfd7zXZ":         "is compressed with xz: pipe xz -dc into --snapshot-file -",
		"\x04\x22\x4d\x18": "is compressed with lz4: pipe lz4 -dc into --snapshot-file -",
		"7z\xbc\xaf":       "is a 7z archive: unpack it, and name the snapshot",
		"SQLite format 3":  "is a database of SQLite, as from kine or k3s without etcd, and no snapshot of etcd",
		"REDIS":            "is an RDB file: use miructl import redis --rdb",

		"age-encryption.org": encrypted, "-----BEGIN AGE": encrypted, "-----BEGIN PGP MESSAGE": encrypted, "Salted__": encrypted,
	} {
		if hasAt(start, 0, magic) {
			return text
		}
	}
	return "is no snapshot of etcd, or its start is damaged: name a file that etcdctl snapshot save has written"
}
