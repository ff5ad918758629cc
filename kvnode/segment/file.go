package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync/atomic"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/ident"
)

// fileName identifies a segment file. It includes the boot, so no name is used twice.
type fileName struct {
	boot     ident.Boot
	sequence uint64
	number   uint64 // counts a worker's files from 1, without gaps
}

func (n fileName) String() string {
	return fmt.Sprintf("%08d-%03d-%08d.segment", n.boot, n.sequence, n.number)
}

func parseName(s string) (n fileName, ok bool) {
	_, err := fmt.Sscanf(s, "%d-%d-%d.segment", &n.boot, &n.sequence, &n.number)
	return n, err == nil && n.String() == s
}

// file is a segment file that a Writer appends to. Only its first page, the header, is memory-mapped.
type file struct {
	name      fileName
	inode     uint64
	data      *os.File
	page      []byte
	sum       uint32 // the header's checksum, which seeds the records' checksums
	length    uint32 // bytes of records written
	published uint32 // bytes of records that the header declares valid
}

// createFile creates an empty segment file. After an error it leaves no file behind.
func createFile(dir string, h header) (*file, error) {
	name := fileName{h.boot, h.sequence, h.number}
	path := filepath.Join(dir, name.String())
	data, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, os.ErrExist) {
		return nil, fmt.Errorf("%s is there already: an earlier run of this store had the same boot number, "+
			"as after its data directory was restored from a copy; remove the file: %w", path, err)
	}
	if err != nil {
		return nil, err
	}
	f := &file{name: name, data: data}
	if err := f.format(h); err != nil {
		f.close()
		return nil, errors.Join(fmt.Errorf("make %s: %w", path, err), os.Remove(path))
	}
	return f, nil
}

// format writes the header page of a new file, and then memory-maps the page for later updates. The first write must
// not go through the mapping. On a full file system, that would raise SIGBUS instead of returning an error.
func (f *file) format(h header) error {
	info, err := f.data.Stat()
	if err != nil {
		return err
	}
	f.inode = inodeOf(info)
	h.inode = f.inode
	page, sum := h.encode()
	if _, err := f.data.WriteAt(page, 0); err != nil {
		return err
	}
	f.sum = sum
	f.page, err = unix.Mmap(int(f.data.Fd()), 0, headerBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	return err
}

// write appends records to the file, but does not yet declare them valid in the header (see publish). After an error
// no record is appended.
func (f *file) write(records []byte) error {
	end := headerBytes + int64(f.length)
	if _, err := f.data.WriteAt(records, end); err != nil {
		// Truncate the partial write to free its space. Ignore a failure to truncate, because the next write starts
		// at the same offset anyway.
		_ = f.data.Truncate(end)
		return err
	}
	f.length += uint32(len(records))
	return nil
}

// publish marks the first n bytes of records as valid for a restart. It writes n to the file's memory-mapped header.
//
// It returns false if that write raises SIGBUS, which can happen on a full copy-on-write file system. For a log in
// memory, the new records then count as unwritten. For a log on disk, a restart finds them anyway, because it reads
// past the length in the header.
func (f *file) publish(n uint32) (ok bool) {
	f.published = n
	word := (*uint64)(unsafe.Pointer(&f.page[publishedAt]))
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() { ok = recover() == nil }()
	atomic.StoreUint64(word, littleEndian(published(n, f.sum)))
	return true
}

func (f *file) close() {
	if f.page != nil {
		_ = unix.Munmap(f.page)
		f.page = nil
	}
	_ = f.data.Close()
}

// size returns the size of the file in bytes.
func (f *file) size() int64 { return headerBytes + int64(f.length) }

// littleEndian converts v so that writing the result to memory yields the little-endian bytes of v. On a
// little-endian machine it returns v unchanged.
func littleEndian(v uint64) uint64 {
	var b [8]byte
	binary.LittleEndian.PutUint64(b[:], v)
	return binary.NativeEndian.Uint64(b[:])
}

func inodeOf(info os.FileInfo) uint64 { return info.Sys().(*syscall.Stat_t).Ino }
