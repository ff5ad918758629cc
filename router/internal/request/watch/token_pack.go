package watch

import (
	"encoding/binary"
	"math"
	"math/bits"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/partition"
)

// A packed token is a resume token that is compressed to fit into HTTP headers (F21). Many hash ranges have the same
// size and generation. Each such pair, called a shape, is stored only once:
//
//	format u8, packedMark u64, checksum of the watched key range u32, cluster u64
//	number of shapes u16; for each: size - 1 u32, generation u32
//	number of ranges u16, order of the Golomb code u8
//	for each range, as bits: index of its shape; version - previous version, zigzag, by writeNumber
//	checksum of all this u32
//
// packedMark stands where an uncompressed token has the cluster's ID. An older router that cannot decompress the
// token therefore mistakes it for another cluster's, and answers HISTORY_GONE. That is intended: clients recover from
// this error, but would give up at INVALID_ARGUMENT.
const (
	packedMark = math.MaxUint64
	// maxPlainRanges is the most hash ranges in an uncompressed resume token. With this many, the token takes 7,490
	// characters in base64. That fits the 8 KiB that proxies commonly allow for HTTP headers.
	maxPlainRanges = 350
)

// shape holds the width of a hash range and the generation of its shard. A compressed resume token stores each
// distinct shape only once. There are few, because a cluster's first shards are equally wide, and most splits halve a
// shard.
type shape struct{ hashesLess1, generation uint32 }

// PackToken returns an equivalent, shorter token if the given token is too long for HTTP proxies. Otherwise it
// returns the token unchanged.
func PackToken(token []byte) []byte {
	ranges := (len(token) - tokenHeadBytes - checksumBytes) / tokenPartBytes
	if ranges <= maxPlainRanges || isPacked(token) {
		return token
	}
	shapes, indexes, steps := columnsOf(token[tokenHeadBytes : len(token)-checksumBytes])
	b := beginToken(nil, packedMark, binary.BigEndian.Uint32(token[9:]), 0)
	b = append(b, token[1:9]...)
	b = binary.BigEndian.AppendUint16(b, uint16(len(shapes)))
	for _, s := range shapes {
		b = binary.BigEndian.AppendUint32(b, s.hashesLess1)
		b = binary.BigEndian.AppendUint32(b, s.generation)
	}
	b = binary.BigEndian.AppendUint16(b, uint16(ranges))
	order := bestOrder(steps)
	w := bitWriter{bytes: append(b, byte(order))}
	for i, step := range steps {
		w.write(uint64(indexes[i]), indexBits(len(shapes)))
		w.writeNumber(step, order)
	}
	if packed := endToken(w.bytes); len(packed) < len(token) {
		return packed
	}
	return token
}

func isPacked(token []byte) bool { return binary.BigEndian.Uint64(token[1:]) == packedMark }

// columnsOf prepares the hash ranges of a resume token for compression. The results are:
//   - shapes: each distinct shape, listed once.
//   - indexes: for each range, the index of its shape.
//   - steps: for each range, its version minus the previous range's version, zigzag-encoded.
func columnsOf(ranges []byte) (shapes []shape, indexes []int, steps []uint64) {
	indexes, steps = make([]int, 0, len(ranges)/tokenPartBytes), make([]uint64, 0, len(ranges)/tokenPartBytes)
	known := map[shape]int{}
	var first uint32
	var previous uint64
	for ; len(ranges) > 0; ranges = ranges[tokenPartBytes:] {
		last, version := binary.BigEndian.Uint32(ranges), binary.BigEndian.Uint64(ranges[8:])
		s := shape{last - first, binary.BigEndian.Uint32(ranges[4:])}
		index, ok := known[s]
		if !ok {
			index = len(shapes)
			known[s] = index
			shapes = append(shapes, s)
		}
		indexes = append(indexes, index)
		step := int64(version - previous)
		steps = append(steps, uint64(step<<1^step>>63))
		first, previous = last+1, version
	}
	return shapes, indexes, steps
}

func indexBits(shapes int) int { return bits.Len(uint(shapes - 1)) }

// unpackRanges reverses the compression of PackToken. Its argument is a compressed resume token, with the header and
// the checksum already removed. It returns the cluster's ID, and the token's hash ranges in their uncompressed
// encoding.
func unpackRanges(packed []byte) (cluster ident.ClusterID, ranges []byte, ok bool) {
	r := bitReader{bytes: packed}
	cluster = ident.ClusterID(r.read(64))
	var shapes []shape
	for n := r.read(16); n > 0 && !r.failed; n-- {
		shapes = append(shapes, shape{uint32(r.read(32)), uint32(r.read(32))})
	}
	count, order := r.read(16), int(r.read(8))
	if len(shapes) == 0 || count > maxParts {
		return 0, nil, false
	}
	var m mark
	m.hashes.Last = math.MaxUint32 // the addition below wraps around, so that the first range begins at 0
	for range count {
		index, step := r.read(indexBits(len(shapes))), r.readNumber(order)
		if r.failed || index >= uint64(len(shapes)) {
			return 0, nil, false
		}
		m.hashes.Last += partition.Hash(shapes[index].hashesLess1) + 1
		m.generation = shapes[index].generation
		m.version += step>>1 ^ -(step & 1)
		ranges = appendMark(ranges, m)
	}
	return cluster, ranges, true
}
