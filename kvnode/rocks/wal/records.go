package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"math/bits"
	"os"
)

// RocksDB's write-ahead logs and MANIFEST files share one format. A file consists of blocks, and a record is split
// into fragments that do not cross a block boundary. The header of a fragment has a 4-byte checksum, a 2-byte length
// and a 1-byte type.
const (
	blockBytes  = 32 << 10
	headerBytes = 7

	fullFragment   = 1
	firstFragment  = 2
	middleFragment = 3
	lastFragment   = 4
)

// ErrFormat means that this package cannot parse a file, although the file's checksums are valid.
var ErrFormat = errors.New("unknown format")

// ending says what follows the last intact record of a file.
type ending int

const (
	endOfFile ending = iota
	zeros            // zeros means that the file is filled with zeros where the next record should begin. RocksDB skips them silently.
	corrupt          // a damaged record, at which RocksDB ends its recovery
)

// recordReader reads the records of a write-ahead log or MANIFEST file. It reassembles records that span several
// blocks.
type recordReader struct {
	visit   func(record []byte) error
	record  []byte
	partial bool  // the record that is being assembled still lacks its last fragment
	intact  int64 // the offset just after the last complete record
	next    int64 // the offset just after the record that is being visited
}

// readRecords passes each record of a file to the callback, and stops at the first invalid record. It returns the
// offset just after the last intact record. The callback must not keep a record's bytes.
func readRecords(path string, visit func(record []byte) error) (int64, ending, error) {
	r := recordReader{visit: visit}
	end, err := r.readFile(path, math.MaxInt64)
	return r.intact, end, err
}

// readFile reads the file's records from the offset r.intact to the offset "to". It reads whole blocks, so it may go
// past "to".
func (r *recordReader) readFile(path string, to int64) (ending, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	block := make([]byte, blockBytes)
	for offset := r.intact - r.intact%blockBytes; offset < to; offset += blockBytes {
		n, err := f.ReadAt(block, offset)
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, err
		}
		end, err := r.readBlock(block[:n], offset)
		if err != nil {
			return 0, fmt.Errorf("%s at offset %d: %w", path, r.intact, err)
		}
		if end != endOfFile || n < blockBytes {
			return end, nil
		}
	}
	return endOfFile, nil
}

func (r *recordReader) readBlock(block []byte, offset int64) (ending, error) {
	at := int(max(r.intact-offset, 0))
	// Stop when the rest of the block is too short for a header. RocksDB fills that rest with padding.
	for len(block)-at >= headerBytes {
		length, kind := int(binary.LittleEndian.Uint16(block[at+4:])), block[at+6]
		next := at + headerBytes + length
		switch {
		case kind == 0 && length == 0:
			return zeros, nil
		case next > len(block) || binary.LittleEndian.Uint32(block[at:]) != checksum(block[at+6:next]):
			return corrupt, nil
		case kind < fullFragment || kind > lastFragment:
			return 0, fmt.Errorf("%w: record type %d", ErrFormat, kind)
		case r.partial != (kind == middleFragment || kind == lastFragment):
			return corrupt, nil
		}
		r.record = append(r.record, block[at+headerBytes:next]...)
		r.partial, at = kind == firstFragment || kind == middleFragment, next
		if r.partial {
			continue
		}
		r.next = offset + int64(at)
		if err := r.visit(r.record); err != nil {
			return 0, err
		}
		r.record, r.intact = r.record[:0], r.next
	}
	if len(block) < blockBytes && (at < len(block) || r.partial) {
		return corrupt, nil
	}
	return endOfFile, nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum is the masked CRC-32C that RocksDB stores.
func checksum(data []byte) uint32 {
	return bits.RotateLeft32(crc32.Checksum(data, castagnoli), 17) + 0xa282ead8
}
