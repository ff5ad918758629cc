package segment

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/miruvor/miruvor/internal/ident"
)

// This is the layout of the header, the first page of a segment file, by byte offset. The header is written when the
// file is created. Afterwards only the field at offset 256 changes.
//
//	  0  magic
//	  8  format             u32
//	 12  1 for a log on disk, else 0     u32
//	 16  cluster, store     u64 each
//	 32  data directory ID  16 bytes
//	 48  boot, worker, file number, inode   u64 each
//	 80  boot id of the operating system, zero padded
//	248  checksum of the above           u32
//	256  length of the valid records, with its checksum   u64, on a cache line of its own
//
// Every future format must keep magic, format and checksum at these offsets, so that a reader can distinguish a newer
// file from a corrupt one.
const (
	headerBytes    = 4096
	formatAt       = 8
	diskAt         = 12
	osBootAt       = 80
	osBootBytes    = 64
	headerSumAt    = 248
	publishedAt    = 256
	format         = 1
	magic          = "MIRUVLOG"
	publishedBytes = 8
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// header is the decoded header of a segment file. It identifies the file and the store that wrote it.
type header struct {
	owner    Owner
	boot     ident.Boot
	sequence uint64
	number   uint64
	disk     bool
	// inode is the inode number with which the file was created. A mismatch shows that the file is a copy, and so may
	// be outdated.
	inode uint64
}

// encode returns the header as the first page of a segment file. It also returns the header's checksum.
func (h *header) encode() ([]byte, uint32) {
	page := make([]byte, headerBytes)
	le := binary.LittleEndian
	copy(page, magic)
	le.PutUint32(page[formatAt:], format)
	if h.disk {
		le.PutUint32(page[diskAt:], 1)
	}
	le.PutUint64(page[16:], uint64(h.owner.Cluster))
	le.PutUint64(page[24:], uint64(h.owner.Store))
	copy(page[32:48], h.owner.Directory[:])
	le.PutUint64(page[48:], uint64(h.boot))
	le.PutUint64(page[56:], h.sequence)
	le.PutUint64(page[64:], h.number)
	le.PutUint64(page[72:], h.inode)
	copy(page[osBootAt:osBootAt+osBootBytes], h.owner.OSBoot)
	sum := crc32.Checksum(page[:headerSumAt], castagnoli)
	le.PutUint32(page[headerSumAt:], sum)
	le.PutUint64(page[publishedAt:], published(0, sum))
	return page, sum
}

// decodeHeader decodes a file's first page. It also returns the header's checksum, which seeds the checksums of the
// records.
func decodeHeader(page []byte) (h header, sum uint32, err error) {
	le := binary.LittleEndian
	if len(page) < headerBytes {
		return h, 0, damaged("it ends after %d bytes, within its header", len(page))
	}
	if string(page[:len(magic)]) != magic {
		return h, 0, damaged("it is no segment file")
	}
	sum = crc32.Checksum(page[:headerSumAt], castagnoli)
	if le.Uint32(page[headerSumAt:]) != sum {
		return h, 0, damaged("its header does not match its checksum")
	}
	if f := le.Uint32(page[formatAt:]); f != format {
		return h, 0, fmt.Errorf("%w: it has format %d, this version knows format %d", ErrNewerFormat, f, format)
	}
	h.disk = le.Uint32(page[diskAt:]) == 1
	h.owner.Cluster = ident.ClusterID(le.Uint64(page[16:]))
	h.owner.Store = ident.StoreID(le.Uint64(page[24:]))
	copy(h.owner.Directory[:], page[32:48])
	h.boot = ident.Boot(le.Uint64(page[48:]))
	h.sequence = le.Uint64(page[56:])
	h.number = le.Uint64(page[64:])
	h.inode = le.Uint64(page[72:])
	h.owner.OSBoot = string(bytes.TrimRight(page[osBootAt:osBootAt+osBootBytes], "\x00"))
	return h, sum, nil
}

// differs returns the first mismatch with the expected header.
func (h *header) differs(want *header) error {
	switch {
	case h.owner.Cluster != want.owner.Cluster:
		return damaged("it belongs to cluster %v, not to %v", h.owner.Cluster, want.owner.Cluster)
	case h.owner.Store != want.owner.Store:
		return damaged("it belongs to store %v, not to %v", h.owner.Store, want.owner.Store)
	case h.owner.Directory != want.owner.Directory:
		return damaged("it belongs to the data directory %x, not to %x", h.owner.Directory, want.owner.Directory)
	case h.disk != want.disk:
		return damaged("it was written with disk=%v, but the store runs with disk=%v", h.disk, want.disk)
	case h.owner.OSBoot != want.owner.OSBoot && !h.disk:
		return damaged("it was written before the machine rebooted")
	case h.boot != want.boot || h.sequence != want.sequence || h.number != want.number:
		return damaged("it is file %s under another name", fileName{h.boot, h.sequence, h.number})
	// A different inode means that the file is a copy. That is an error for a log in memory. For a log on disk,
	// Options.Copies decides later.
	case h.inode != want.inode && !h.disk:
		return errCopied
	}
	return nil
}

// published encodes the length of a file's valid records for the header. The lower half of the result is the length,
// and the upper half is its checksum. Without the checksum, a flipped bit could silently shorten the log.
func published(length, headerSum uint32) uint64 {
	// Compute the CRC of the length by hand. crc32.Update takes a byte slice, which would cause a heap allocation in
	// every turn.
	sum := ^headerSum
	for rest, i := length, 0; i < 4; i++ {
		sum = castagnoli[byte(sum)^byte(rest)] ^ sum>>8
		rest >>= 8
	}
	return uint64(^sum)<<32 | uint64(length)
}

// publishedLength reads the length of a file's valid records from its header page.
func publishedLength(page []byte, headerSum uint32) (uint32, error) {
	word := binary.LittleEndian.Uint64(page[publishedAt:])
	if word != published(uint32(word), headerSum) {
		return 0, damaged("its published length does not match its checksum")
	}
	return uint32(word), nil
}
