package backup

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"runtime"
	"slices"
	"sync"

	"github.com/klauspost/compress/flate"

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
	// maxCores bounds the blocks that are compressed or decompressed at once, and so their memory.
	maxCores = 16
)

func cores() int { return min(runtime.GOMAXPROCS(0), maxCores) }

// block holds one block of a part in both its forms.
type block struct {
	raw []byte
	// stored has the header and the compressed bytes.
	stored bytes.Buffer
	// at is the offset in the decrypted file, of a block that is read.
	at int64

	deflate *flate.Writer
	inflate io.ReadCloser

	converting sync.WaitGroup
	err        error
}

// pack fills b.stored from b.raw.
func (b *block) pack() (err error) {
	if b.deflate == nil {
		if b.deflate, err = flate.NewWriter(nil, flate.BestSpeed); err != nil {
			return err
		}
	}
	b.stored.Write(make([]byte, blockHead))
	b.deflate.Reset(&b.stored)
	if _, err := b.deflate.Write(b.raw); err != nil {
		return err
	}
	if err := b.deflate.Close(); err != nil {
		return err
	}
	head, packed := b.stored.Bytes()[:blockHead], b.stored.Bytes()[blockHead:]
	binary.BigEndian.PutUint32(head, uint32(len(packed)))
	binary.BigEndian.PutUint32(head[4:], uint32(len(b.raw)))
	binary.BigEndian.PutUint32(head[8:], checksum(head[:8], packed))
	return nil
}

// unpack fills b.raw from b.stored, whose lengths must be within maxBlockBytes.
func (b *block) unpack() error {
	head := b.stored.Next(blockHead)
	if checksum(head[:8], b.stored.Bytes()) != binary.BigEndian.Uint32(head[8:]) {
		return fmt.Errorf("%w: the checksum of the block at byte %d is wrong", ErrDamaged, b.at)
	}
	if err := b.decompress(int(binary.BigEndian.Uint32(head[4:]))); err != nil {
		return fmt.Errorf("%w: the block at byte %d: %w", ErrDamaged, b.at, err)
	}
	return nil
}

func (b *block) decompress(size int) error {
	if b.inflate == nil {
		b.inflate = flate.NewReader(&b.stored)
	} else if err := b.inflate.(flate.Resetter).Reset(&b.stored, nil); err != nil {
		return err
	}
	b.raw = slices.Grow(b.raw, size)[:size]
	if _, err := io.ReadFull(b.inflate, b.raw); err == nil {
		if n, err := b.inflate.Read(make([]byte, 1)); n == 0 && errors.Is(err, io.EOF) && b.stored.Len() == 0 {
			return nil
		}
	}
	return fmt.Errorf("it does not unpack to the %d bytes that it claims", size)
}

// checksum returns the CRC-32C of a block's header and compressed bytes. The header holds the block's compressed and
// uncompressed length. So a reader detects a corrupt length before it decompresses.
func checksum(head, packed []byte) uint32 {
	table := crc32.MakeTable(crc32.Castagnoli)
	return crc32.Update(crc32.Checksum(head, table), table, packed)
}

// blockQueue converts blocks on a goroutine each, and returns them in their order. One goroutine owns it. A conversion
// touches only its block and never waits, so the owner may drop the queue at any time.
type blockQueue struct {
	pending []*block
	// popped is the last result of pop, whose memory the next empty block reuses.
	popped *block
}

// empty returns a block to fill. The last result of pop becomes invalid.
func (q *blockQueue) empty() *block {
	b := q.popped
	if b == nil {
		return &block{}
	}
	q.popped = nil
	b.raw = b.raw[:0]
	b.stored.Reset()
	return b
}

func (q *blockQueue) push(b *block, convert func(*block) error) {
	b.converting.Go(func() { b.err = convert(b) })
	q.pending = append(q.pending, b)
}

// pop waits for the oldest block.
func (q *blockQueue) pop() (*block, error) {
	b := q.pending[0]
	q.pending, q.popped = q.pending[1:], b
	b.converting.Wait()
	return b, b.err
}
