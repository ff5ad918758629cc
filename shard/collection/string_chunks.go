package collection

import (
	"bytes"
	"errors"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/shard/collection/tree"
	"github.com/miruvor/miruvor/shard/internal/past"
)

// Chunked is the type of the head of a large string whose bytes are stored in chunks (C32). The head holds only the
// length. Each chunk is a node whose number follows from its position, so there is no tree, and an edit overwrites the
// chunks that it touches. A string never shrinks without being replaced.
//
// It differs from String so that code which overlooks chunks finds an unknown type, and never takes a head for a value.
const Chunked Type = 64

// Visible returns the type that clients see.
func (t Type) Visible() Type {
	if t == Chunked {
		return String
	}
	return t
}

// These sizes are part of the stored format.
const (
	// ChunkBytes weighs the cost of an edit against the number of records that a whole value takes.
	ChunkBytes = 8 << 10
	// leadingChunks is how many chunks can be tiny, so that the largest string has few chunks in a test too.
	leadingChunks = 64
)

var (
	leadingChunkBytes = threshold.Size{Normal: ChunkBytes, Tiny: 5}
	maxUnchunkedBytes = threshold.Size{Normal: 64 << 10, Tiny: 8}
)

// WorthChunks reports whether a shard handles a string of this length in chunks.
func WorthChunks(length int, at level.Level) bool {
	return length > maxUnchunkedBytes.Get() && at >= past.Large
}

// ChunkedHead returns the head of a string. It is a header without a tree, which no op on a collection accepts.
func ChunkedHead(length int) []byte {
	var h header
	h.counters[0] = uint64(length)
	return h.append(nil)
}

// ChunkedLen returns the length of the string that has this head, or zero if the head is malformed.
func ChunkedLen(head []byte) int {
	d := decoder{rest: head}
	loaded, counters, length := d.number(), d.number(), d.number()
	if !d.done() || loaded != 0 || counters != 1 || length > MaxValue {
		return 0
	}
	return int(length)
}

// ChunkNumbers returns the node numbers of all chunks of a string that is not empty.
func ChunkNumbers(length int) []uint64 {
	numbers := make([]uint64, chunkAt(length-1)+1)
	for i := range numbers {
		numbers[i] = chunk(i).number()
	}
	return numbers
}

// Undivided offers a large value as the chunks that it would be divided into.
type Undivided []byte

// ErrNoChunk says that an Undivided value has no node with some number.
var ErrNoChunk = errors.New("the string has no such chunk")

// Node returns a copy of a chunk. It implements Nodes.
func (u Undivided) Node(number uint64) ([]byte, error) {
	if !tree.IsValue(number) || number > chunkAt(len(u)-1).number() {
		return nil, ErrNoChunk
	}
	return bytes.Clone(chunk(number >> 1).of(u)), nil
}

// Chunks divides a value into nodes, which share its memory.
func Chunks(value []byte) (nodes []tree.Node) {
	for c := range chunkAt(len(value)-1) + 1 {
		nodes = append(nodes, tree.Node{Number: c.number(), Data: c.of(value)})
	}
	return nodes
}

// chunk is the position of a chunk in its string, from 0.
type chunk int

func chunkAt(offset int) chunk {
	if rest := offset - chunk(leadingChunks).start(); rest > 0 {
		return chunk(leadingChunks + rest/ChunkBytes)
	}
	return chunk(offset / leadingChunkBytes.Get())
}

func (c chunk) start() int {
	leading := min(int(c), leadingChunks)
	return leading*leadingChunkBytes.Get() + (int(c)-leading)*ChunkBytes
}

func (c chunk) end(length int) int { return min((c + 1).start(), length) }

func (c chunk) of(value []byte) []byte { return value[c.start():c.end(len(value))] }

// number satisfies tree.IsValue, so garbage and counters treat a chunk as a node without children.
func (c chunk) number() uint64 { return uint64(c)<<1 | 1 }
