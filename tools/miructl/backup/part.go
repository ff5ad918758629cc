package backup

import (
	"bytes"
	"compress/flate"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash"
	"hash/crc32"
	"io"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

const (
	magic = "MIRUBAK1"
	// blockHead is the size of a block's header: two lengths and a checksum.
	blockHead = 12

	// blockBytes is the uncompressed size at which a block is closed.
	blockBytes = 1 << 20
	// maxBlockBytes is the largest block that a reader accepts. It allows for a nearly full block plus one record with
	// the largest value, its key, and the overhead of DEFLATE.
	maxBlockBytes = blockBytes + command.MaxValue + 3<<20
)

// checksum returns the CRC-32C of a block's header and compressed bytes. The header holds the block's compressed and
// uncompressed length. So a reader detects a corrupt length before it decompresses.
func checksum(head, packed []byte) uint32 {
	table := crc32.MakeTable(crc32.Castagnoli)
	return crc32.Update(crc32.Checksum(head, table), table, packed)
}

// part writes one data file of a backup. It collects records into blocks, compresses each block, and encrypts the
// output if public keys are given. One goroutine owns it.
type part struct {
	file Writer
	// blocks is the writer for the compressed blocks. It encrypts them if required, and passes the result to
	// part.Write.
	blocks io.WriteCloser
	sum    hash.Hash
	// entry describes this data file for the manifest. Its counts grow as the file is written.
	entry File
	// raw has the encoded records of the current block.
	raw     []byte
	packed  bytes.Buffer
	deflate *flate.Writer
}

func newPart(file Writer, name string, to Recipients) (p *part, err error) {
	p = &part{file: file, sum: sha256.New(), entry: File{Name: name}}
	if p.deflate, err = flate.NewWriter(nil, flate.BestSpeed); err == nil {
		p.blocks, err = to.writer(p)
	}
	if err == nil {
		_, err = p.blocks.Write([]byte(magic))
	}
	if err != nil {
		file.Abandon()
		return nil, err
	}
	return p, nil
}

// Write writes the final, encrypted bytes to the file, and adds them to its size and checksum.
func (p *part) Write(b []byte) (int, error) {
	p.sum.Write(b)
	p.entry.Stored += int64(len(b))
	return p.file.Write(b)
}

// add appends a record, and writes the block if it is full.
func (p *part) add(r *kvpb.Record) error {
	p.raw = binary.AppendUvarint(p.raw, uint64(r.SizeVT()))
	body, err := r.MarshalVT()
	if err != nil {
		return err
	}
	p.raw = append(p.raw, body...)
	p.entry.Keys += keysIn(r)
	p.entry.Bytes += sizeOf(r)
	if len(p.raw) < blockBytes {
		return nil
	}
	return p.flush()
}

// flush compresses and writes the current block, unless it is empty.
func (p *part) flush() error {
	if len(p.raw) == 0 {
		return nil
	}
	p.packed.Reset()
	p.packed.Write(make([]byte, blockHead))
	p.deflate.Reset(&p.packed)
	if _, err := p.deflate.Write(p.raw); err != nil {
		return err
	}
	if err := p.deflate.Close(); err != nil {
		return err
	}
	block := p.packed.Bytes()
	head, packed := block[:blockHead], block[blockHead:]
	binary.BigEndian.PutUint32(head, uint32(len(packed)))
	binary.BigEndian.PutUint32(head[4:], uint32(len(p.raw)))
	binary.BigEndian.PutUint32(head[8:], checksum(head[:8], packed))
	p.raw = p.raw[:0]
	_, err := p.blocks.Write(block)
	return err
}

// finish makes the data file durable, and returns its entry for the manifest.
func (p *part) finish(ctx context.Context) (File, error) {
	err := p.flush()
	if err == nil {
		err = p.blocks.Close()
	}
	if err != nil {
		p.abandon()
		return File{}, err
	}
	p.entry.SHA256 = hex.EncodeToString(p.sum.Sum(nil))
	return p.entry, p.file.Commit(ctx)
}

func (p *part) abandon() { p.file.Abandon() }

// sizeOf returns the bytes of a record's key and value.
func sizeOf(r *kvpb.Record) int64 { return int64(len(r.Key) + len(r.Value)) }

// Reader reads the records in one data file of a backup. It checks every length before use, and reports an invalid
// record as ErrDamaged.
type Reader struct {
	from  io.Reader
	begun bool
	// at is the offset of the next block in the decrypted data file.
	at      int64
	packed  bytes.Buffer
	raw     bytes.Buffer
	inflate io.ReadCloser
	// last is the key of the previous record.
	last []byte
}

// NewReader returns a Reader for one data file of a backup. The input must already be decrypted.
func NewReader(from io.Reader) *Reader {
	return &Reader{from: from, inflate: flate.NewReader(nil)}
}

// Next returns the next record, or io.EOF after the last. The caller owns the record.
func (r *Reader) Next() (*kvpb.Record, error) {
	if !r.begun {
		if err := r.begin(); err != nil {
			return nil, err
		}
		r.begun = true
	}
	if r.raw.Len() == 0 {
		if err := r.block(); err != nil {
			return nil, err
		}
	}
	record, err := r.record()
	if err != nil {
		return nil, fmt.Errorf("%w: the block before byte %d: %w", ErrDamaged, r.at, err)
	}
	return record, nil
}

func (r *Reader) begin() error {
	head := make([]byte, len(magic))
	if _, err := io.ReadFull(r.from, head); err != nil {
		return r.explainShortRead(err, "the magic number")
	}
	if string(head) != magic {
		return fmt.Errorf("%w: it begins with %q, not with %q", ErrDamaged, head, magic)
	}
	r.at = int64(len(magic))
	return nil
}

// block reads and unpacks the next block. At the end of the file it returns
// io.EOF.
func (r *Reader) block() error {
	head := make([]byte, blockHead)
	switch n, err := io.ReadFull(r.from, head); {
	case n == 0 && err == io.EOF:
		return io.EOF
	case err != nil:
		return r.explainShortRead(err, "the head of a block")
	}
	packed, raw := binary.BigEndian.Uint32(head), binary.BigEndian.Uint32(head[4:])
	if packed == 0 || packed > maxBlockBytes || raw == 0 || raw > maxBlockBytes {
		return fmt.Errorf("%w: the block at byte %d claims %d bytes, unpacked %d; there are 1 to %d", ErrDamaged, r.at, packed, raw, maxBlockBytes)
	}
	r.packed.Reset()
	if _, err := io.CopyN(&r.packed, r.from, int64(packed)); err != nil {
		return r.explainShortRead(err, "a block")
	}
	if checksum(head[:8], r.packed.Bytes()) != binary.BigEndian.Uint32(head[8:]) {
		return fmt.Errorf("%w: the checksum of the block at byte %d is wrong", ErrDamaged, r.at)
	}
	if err := r.unpack(int64(raw)); err != nil {
		return fmt.Errorf("%w: the block at byte %d: %w", ErrDamaged, r.at, err)
	}
	r.at += blockHead + int64(packed)
	return nil
}

func (r *Reader) unpack(size int64) error {
	if err := r.inflate.(flate.Resetter).Reset(&r.packed, nil); err != nil {
		return err
	}
	r.raw.Reset()
	n, err := io.Copy(&r.raw, io.LimitReader(r.inflate, size+1))
	if err == nil && (n != size || r.packed.Len() > 0) {
		err = fmt.Errorf("it does not unpack to the %d bytes that it claims", size)
	}
	return err
}

// record decodes and validates the next record of the current block.
func (r *Reader) record() (*kvpb.Record, error) {
	size, err := binary.ReadUvarint(&r.raw)
	if err != nil || size > uint64(r.raw.Len()) {
		return nil, fmt.Errorf("a record goes beyond its block")
	}
	record := &kvpb.Record{}
	if err := record.UnmarshalVT(r.raw.Next(int(size))); err != nil {
		return nil, err
	}
	order := bytes.Compare(record.Key, r.last)
	switch n := len(record.Key); {
	case n == 0 || n > command.MaxKey || len(record.Value) > command.MaxValue && !isPiece(record):
		return nil, fmt.Errorf("a record has a key of %d and a value of %d bytes", n, len(record.Value))
	case order < 0 || order == 0 && !isPiece(record):
		return nil, fmt.Errorf("key %q does not sort after %q", record.Key, r.last)
	case isPiece(record):
		if err := checkPiece(record); err != nil {
			return nil, err
		}
	}
	r.last = record.Key
	return record, nil
}

// explainShortRead turns an unexpected end of the file into ErrDamaged. It returns other read errors unchanged.
func (r *Reader) explainShortRead(err error, what string) error {
	if err == io.EOF || err == io.ErrUnexpectedEOF { //nolint:errorlint // as io returns them
		return fmt.Errorf("%w: it ends within %s at byte %d", ErrDamaged, what, r.at)
	}
	return err
}
