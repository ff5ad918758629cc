package backup

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"hash"
	"io"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
)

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
	// open collects records. It is nil if there are none.
	open  *block
	queue blockQueue
	// behind is how many blocks may be unwritten while the next one fills.
	behind int
}

// newPart begins a file that is to be closed at partBytes. The unwritten blocks then add about a quarter at most.
func newPart(file Writer, name string, to Recipients, partBytes int64) (p *part, err error) {
	p = &part{file: file, sum: sha256.New(), entry: File{Name: name}, behind: min(cores(), int(partBytes/4/blockBytes))}
	p.blocks, err = to.writer(p)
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

// add appends a record.
func (p *part) add(r *kvpb.Record) error {
	if p.open == nil {
		p.open = p.queue.empty()
	}
	size := r.SizeVT()
	before := binary.AppendUvarint(p.open.raw, uint64(size))
	p.open.raw = slices.Grow(before, size)[:len(before)+size]
	if _, err := r.MarshalToSizedBufferVT(p.open.raw[len(before):]); err != nil {
		return err
	}
	p.entry.Keys += keysIn(r)
	p.entry.Bytes += sizeOf(r)
	if len(p.open.raw) < blockBytes {
		return nil
	}
	return p.flush(p.behind)
}

// flush closes the open block, and writes all blocks but the given number of newest ones.
func (p *part) flush(except int) error {
	if p.open != nil {
		p.queue.push(p.open, (*block).pack)
		p.open = nil
	}
	for len(p.queue.pending) > except {
		b, err := p.queue.pop()
		if err != nil {
			return err
		}
		if _, err := p.blocks.Write(b.stored.Bytes()); err != nil {
			return err
		}
	}
	return nil
}

// finish hands the data file to the uploads, and returns its entry for the manifest.
func (p *part) finish(u *uploads) (File, error) {
	err := p.flush(0)
	if err == nil {
		err = p.blocks.Close()
	}
	if err != nil {
		p.abandon()
		return File{}, err
	}
	p.entry.SHA256 = hex.EncodeToString(p.sum.Sum(nil))
	return p.entry, u.start(p.file, p.entry.Stored)
}

func (p *part) abandon() { p.file.Abandon() }

// sizeOf returns the bytes of a record's key and value.
func sizeOf(r *kvpb.Record) int64 { return int64(len(r.Key) + len(r.Value)) }
