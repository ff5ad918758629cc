package backup

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// Check verifies that each data file in the manifest exists and has the right size, without reading these files. It
// also verifies and returns the backup's attachments.
func (m Manifest) Check(ctx context.Context, at Location) (Attachments, error) {
	sizes, err := at.List(ctx, ownFile.MatchString)
	if err != nil {
		return nil, err
	}
	if err := compareSizes(at, m.Files, sizes); err != nil {
		return nil, err
	}
	return m.attachments(ctx, at, sizes)
}

// compareSizes fails with ErrDamaged unless each file is present with its recorded size. The map is the listing of
// the location.
func compareSizes(at Location, files []File, sizes map[string]int64) error {
	for _, f := range files {
		switch size, found := sizes[f.Name]; {
		case !found:
			return damage(at, f.Name, "the file is missing")
		case size != f.Stored:
			return damage(at, f.Name, fmt.Sprintf("the file has %s, the manifest says %d", plural.Of(size, "byte"), f.Stored))
		}
	}
	return nil
}

// Unlock checks the backup with Check, and returns its attachments, decrypted if necessary.
func (m Manifest) Unlock(ctx context.Context, at Location) (Attachments, error) {
	attached, err := m.Check(ctx, at)
	switch {
	case err != nil || m.EncryptedFor == "":
		return attached, err
	case len(m.Identities) == 0:
		return nil, fmt.Errorf("%s: %w", at, errNoIdentity)
	}
	if attached, err = attached.mapSecrets(m.Identities.decrypt); err != nil {
		return nil, fmt.Errorf("%s: %w", at, err)
	}
	return attached, nil
}

func damage(at Location, name, how string) error {
	return fmt.Errorf("%s: %w: %s", pathOf(at, name), ErrDamaged, how)
}

// Verify reads the whole backup and compares it with the manifest. If the backup is encrypted and no secret key was
// given, it checks only the files' sizes and checksums.
func (m Manifest) Verify(ctx context.Context, at Location, done *bulk.Progress) error {
	ctx = beginWork(ctx)
	if !m.isLocked() {
		return m.verify(ctx, at, done, func(*kvpb.Record) {})
	}
	if _, err := m.Check(ctx, at); err != nil {
		return err
	}
	return m.readParts(ctx, at)
}

// isLocked reports whether the backup is encrypted and the caller has given no secret key.
func (m Manifest) isLocked() bool { return m.EncryptedFor != "" && len(m.Identities) == 0 }

// readParts reads each data file of the backup, and compares it with its entry in the manifest. If the files cannot
// be decrypted, it compares only their checksums.
func (m Manifest) readParts(ctx context.Context, at Location) error {
	if m.isLocked() {
		return compareSums(ctx, at, m.Files)
	}
	for _, err := range m.records(ctx, at) {
		if err != nil {
			return err
		}
	}
	return nil
}

// compareSums reads as many files at once as a restore does.
func compareSums(ctx context.Context, at Location, files []File) error {
	group, reading := errgroup.WithContext(ctx)
	group.SetLimit(maxSections)
	for _, f := range files {
		if reading.Err() != nil {
			break
		}
		group.Go(func() error { return f.compareSum(reading, at) })
	}
	return cmp.Or(group.Wait(), ctx.Err())
}

// compareSum reads the stored file, and fails with ErrDamaged if it is missing or has another checksum.
func (f File) compareSum(ctx context.Context, at Location) error {
	file, err := at.Open(ctx, f.Name)
	if errors.Is(err, fs.ErrNotExist) {
		return damage(at, f.Name, "the file is missing")
	}
	if err != nil {
		return err
	}
	defer file.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, file); err != nil {
		return err
	}
	if hex.EncodeToString(sum.Sum(nil)) != f.SHA256 {
		return damage(at, f.Name, "its checksum is not that in the manifest")
	}
	return nil
}

func (m Manifest) verify(ctx context.Context, at Location, done *bulk.Progress, visit func(*kvpb.Record)) error {
	if _, err := m.Check(ctx, at); err != nil {
		return err
	}
	var expiring, collections int64
	err := visitAll(ctx, fullBackup{m, at}.sections(ctx, true), done, func(r *kvpb.Record) {
		visit(r)
		if r.ExpiryMs != 0 {
			expiring += keysIn(r)
		}
		if isPiece(r) {
			collections += keysIn(r)
		}
	})
	if err != nil {
		return err
	}
	if expiring != m.Expiring {
		return fmt.Errorf("%w: %s an expiry, the manifest says %d", ErrDamaged, plural.Choose(expiring, "key has", "keys have"), m.Expiring)
	}
	if collections != m.Collections {
		return fmt.Errorf("%w: it has %s, the manifest says %d", ErrDamaged, plural.Of(collections, "collection"), m.Collections)
	}
	return nil
}

// records yields all records of the backup in key order, and stops at the first error. Each data file is checked
// against the manifest only after its records were yielded.
func (m Manifest) records(ctx context.Context, at Location) iter.Seq2[*kvpb.Record, error] {
	return fullBackup{m, at}.whole().records(ctx)
}

// errStopped ends the reading of records when the consumer of an iterator has stopped.
var errStopped = errors.New("the caller stopped reading")

// explain improves an error from reading a data file, by adding the file's name. A decryption error can mean a wrong
// key or a corrupt file. So an encrypted file is also checked against its checksum in the manifest, and a mismatch is
// reported instead.
func (m Manifest) explain(ctx context.Context, at Location, f File, err error) error {
	if m.EncryptedFor != "" {
		if damaged := f.compareSum(ctx, at); errors.Is(damaged, ErrDamaged) {
			return damaged
		}
	}
	return fmt.Errorf("%s: %w", pathOf(at, f.Name), err)
}

// readPart passes each record of one data file to the callback. It then compares the file's key count, sizes and
// checksum with the manifest.
func (m Manifest) readPart(ctx context.Context, at Location, f File, mode readMode, visit func(*kvpb.Record) error) error {
	file, err := at.Open(ctx, f.Name)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: the file is missing", ErrDamaged)
	}
	if err != nil {
		return err
	}
	defer file.Close()
	sum := sha256.New()
	read := &countingReader{from: io.TeeReader(file, sum)}
	var blocks io.Reader = bufio.NewReaderSize(read, int(min(f.Stored, 64<<10)))
	if m.EncryptedFor != "" {
		if blocks, err = m.Identities.reader(blocks); err != nil {
			return err
		}
	}
	records := partReader{from: blocks, readMode: mode}
	var keys, size int64
	for {
		r, err := records.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		keys, size = keys+keysIn(r), size+sizeOf(r)
		if err := visit(r); err != nil {
			return err
		}
	}
	is := File{f.Name, keys, size, read.n, hex.EncodeToString(sum.Sum(nil))}
	if is != f {
		return fmt.Errorf("%w: it has %s of %d bytes in %d with SHA-256 %s, the manifest says %d of %d in %d with %s",
			ErrDamaged, plural.Of(is.Keys, "key"), is.Bytes, is.Stored, is.SHA256, f.Keys, f.Bytes, f.Stored, f.SHA256)
	}
	return nil
}

type countingReader struct {
	from io.Reader
	n    int64
}

func (c *countingReader) Read(b []byte) (int, error) {
	n, err := c.from.Read(b)
	c.n += int64(n)
	return n, err
}
