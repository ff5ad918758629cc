package backup

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

// readMode says how the records of parts are read.
type readMode struct {
	// ahead is how many blocks are decompressed while the records of another are read.
	ahead int
	// borrowed saves the allocations for strings: such a record is overwritten by the second record after it.
	// Otherwise the caller owns each record. None refers to its block, or a few kept records could hold many blocks.
	borrowed bool
}

// partReader reads the records of one decrypted part. It checks every length before use, and reports an invalid
// record as ErrDamaged.
type partReader struct {
	from io.Reader
	readMode

	// at is the offset of the next block in the input.
	at int64
	// ended is the error that has ended the input. It is reported after the blocks before it.
	ended error
	queue blockQueue
	// rest has the unread records of the block at the offset restAt.
	rest   []byte
	restAt int64
	// last is the key of the previous record.
	last []byte
	// lent has the last two borrowed records, the older one first.
	lent [2]*kvpb.Record
}

// next returns the next record, or io.EOF after the last.
func (r *partReader) next() (*kvpb.Record, error) {
	if len(r.rest) == 0 {
		if err := r.nextBlock(); err != nil {
			return nil, err
		}
	}
	record, err := r.record()
	if err != nil {
		return nil, fmt.Errorf("%w: the block at byte %d: %w", ErrDamaged, r.restAt, err)
	}
	return record, nil
}

func (r *partReader) nextBlock() error {
	if r.at == 0 {
		r.ended = r.begin()
	}
	for r.ended == nil && len(r.queue.pending) <= r.ahead {
		r.ended = r.queueBlock()
	}
	if len(r.queue.pending) == 0 {
		return r.ended
	}
	b, err := r.queue.pop()
	if err != nil {
		return err
	}
	r.rest, r.restAt = b.raw, b.at
	return nil
}

func (r *partReader) begin() error {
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

// queueBlock reads a block and begins to unpack it. At the end of the file it returns io.EOF.
func (r *partReader) queueBlock() error {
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
	b := r.queue.empty()
	b.at = r.at
	b.stored.Grow(blockHead + int(packed) + bytes.MinRead)
	b.stored.Write(head)
	if _, err := io.CopyN(&b.stored, r.from, int64(packed)); err != nil {
		return r.explainShortRead(err, "a block")
	}
	r.queue.push(b, (*block).unpack)
	r.at += blockHead + int64(packed)
	return nil
}

// record decodes and validates the next record of the current block.
func (r *partReader) record() (*kvpb.Record, error) {
	size, start := binary.Uvarint(r.rest)
	if start <= 0 || size > uint64(len(r.rest)-start) {
		return nil, fmt.Errorf("a record goes beyond its block")
	}
	end := start + int(size)
	record := r.emptyRecord()
	if err := record.UnmarshalVT(r.rest[start:end]); err != nil {
		return nil, err
	}
	r.rest = r.rest[end:]
	if r.borrowed && !isPiece(record) {
		r.lent[1] = record
	}
	order := bytes.Compare(record.Key, r.last)
	switch n := len(record.Key); {
	case n == 0 || n > command.MaxKey || (len(record.Value) > command.MaxValue && !isPiece(record)):
		return nil, fmt.Errorf("a record has a key of %d and a value of %d bytes", n, len(record.Value))
	case order < 0 || (order == 0 && !isPiece(record)):
		return nil, fmt.Errorf("key %q does not sort after %q", record.Key, r.last)
	case isPiece(record):
		if err := checkPiece(record); err != nil {
			return nil, err
		}
	}
	r.last = record.Key
	return record, nil
}

func (r *partReader) emptyRecord() *kvpb.Record {
	record := r.lent[0]
	r.lent[0], r.lent[1] = r.lent[1], nil
	if record == nil {
		return &kvpb.Record{}
	}
	*record = kvpb.Record{Key: record.Key[:0], Value: record.Value[:0]}
	return record
}

// explainShortRead turns an unexpected end of the file into ErrDamaged. It returns other read errors unchanged.
func (r *partReader) explainShortRead(err error, what string) error {
	if err == io.EOF || err == io.ErrUnexpectedEOF { //nolint:errorlint // as io returns them
		return fmt.Errorf("%w: it ends within %s at byte %d", ErrDamaged, what, r.at)
	}
	return err
}
