package watch

import (
	"encoding/binary"
	"math"
	"math/bits"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/partition"
)

// A packed token is a resume token that is compressed to fit into HTTP headers (F21). Many hash ranges have the same
// size and generation. Each such pair, called a shape, is stored only once:
//
//	format u8, packedMark u64, checksum of the watched key range u32, cluster u64
//	number of shapes u16; for each: size - 1 u32, generation u32
//	in format 2: number of distinct history IDs u16; each u32
//	number of ranges u16, order of the Golomb code u8
//	for each range, as bits: index of its shape; index of its history ID; version - previous version, zigzag, by writeNumber
//	checksum of all this u32
//
// packedMark stands where an uncompressed token has the cluster's ID.
const (
	packedMark = math.MaxUint64
	// maxPlainBytes is the size of the largest uncompressed resume token, which takes 7,490 characters in base64. That
	// fits the 8 KiB that proxies commonly allow for HTTP headers.
	maxPlainBytes = 5617
)

// shape holds the width of a hash range and the generation of its shard. A compressed resume token stores each
// distinct shape only once. There are few, because a cluster's first shards are equally wide, and most splits halve a
// shard.
type shape struct{ hashesLess1, generation uint32 }

// PackToken returns an equivalent, shorter token if the given token is too long for HTTP proxies. Otherwise it
// returns the token unchanged.
func PackToken(token []byte) []byte {
	if len(token) <= maxPlainBytes || isPacked(token) {
		return token
	}
	format := token[0]
	c := columnsOf(token[tokenHeadBytes:len(token)-checksumBytes], format)
	b := beginToken(nil, packedMark, binary.BigEndian.Uint32(token[9:]), 0)
	b[0] = format
	b = append(b, token[1:9]...)
	b = binary.BigEndian.AppendUint16(b, uint16(len(c.shapes.values)))
	for _, s := range c.shapes.values {
		b = binary.BigEndian.AppendUint32(b, s.hashesLess1)
		b = binary.BigEndian.AppendUint32(b, s.generation)
	}
	if format != tokenFormatWithoutIDs {
		b = binary.BigEndian.AppendUint16(b, uint16(len(c.ids.values)))
		for _, id := range c.ids.values {
			b = binary.BigEndian.AppendUint32(b, id)
		}
	}
	b = binary.BigEndian.AppendUint16(b, uint16(len(c.steps)))
	order := bestOrder(c.steps)
	w := bitWriter{bytes: append(b, byte(order))}
	for i, step := range c.steps {
		w.write(uint64(c.shapes.indexes[i]), indexBits(len(c.shapes.values)))
		w.write(uint64(c.ids.indexes[i]), indexBits(len(c.ids.values)))
		w.writeNumber(step, order)
	}
	if packed := endToken(w.bytes); len(packed) < len(token) {
		return packed
	}
	return token
}

func isPacked(token []byte) bool { return binary.BigEndian.Uint64(token[1:]) == packedMark }

// columns holds the hash ranges of a resume token, ready for compression.
type columns struct {
	shapes dictionary[shape]
	// ids has few values too, because a history ID is that of a store.
	ids dictionary[uint32]
	// steps has, for each range, its version minus the previous range's version, zigzag-encoded.
	steps []uint64
}

func columnsOf(ranges []byte, format byte) (c columns) {
	var first partition.Hash
	var previous uint64
	for part := range slices.Chunk(ranges, partBytes(format)) {
		m := parseMark(part, format)
		c.shapes.add(shape{uint32(m.hashes.Last - first), m.generation})
		c.ids.add(m.id)
		step := int64(m.version - previous)
		c.steps = append(c.steps, uint64(step<<1^step>>63))
		first, previous = m.hashes.Last+1, m.version
	}
	return c
}

// dictionary is a column as its distinct values, and for each row the index of its value.
type dictionary[T comparable] struct {
	values  []T
	indexes []int
	known   map[T]int
}

func (d *dictionary[T]) add(v T) {
	index, ok := d.known[v]
	if !ok {
		if d.known == nil {
			d.known = map[T]int{}
		}
		index, d.known[v] = len(d.values), len(d.values)
		d.values = append(d.values, v)
	}
	d.indexes = append(d.indexes, index)
}

func indexBits(values int) int { return bits.Len(uint(values - 1)) }

// unpackRanges reverses the compression of PackToken. Its argument is a compressed resume token, with the header and
// the checksum already removed. It returns the cluster's ID, and the token's hash ranges in their uncompressed
// encoding.
func unpackRanges(packed []byte, format byte) (cluster ident.ClusterID, ranges []byte, ok bool) {
	r := bitReader{bytes: packed}
	cluster = ident.ClusterID(r.read(64))
	var shapes []shape
	for n := r.read(16); n > 0 && !r.failed; n-- {
		shapes = append(shapes, shape{uint32(r.read(32)), uint32(r.read(32))})
	}
	ids := []uint32{0}
	if format != tokenFormatWithoutIDs {
		ids = nil
		for n := r.read(16); n > 0 && !r.failed; n-- {
			ids = append(ids, uint32(r.read(32)))
		}
	}
	count, order := r.read(16), int(r.read(8))
	if len(shapes) == 0 || len(ids) == 0 || count > maxParts {
		return 0, nil, false
	}
	var m mark
	m.hashes.Last = math.MaxUint32 // the addition below wraps around, so that the first range begins at 0
	for range count {
		index, id, step := r.read(indexBits(len(shapes))), r.read(indexBits(len(ids))), r.readNumber(order)
		if r.failed || index >= uint64(len(shapes)) || id >= uint64(len(ids)) {
			return 0, nil, false
		}
		m.hashes.Last += partition.Hash(shapes[index].hashesLess1) + 1
		m.history = history{shapes[index].generation, ids[id]}
		m.version += step>>1 ^ -(step & 1)
		ranges = appendMark(ranges, m)[:len(ranges)+partBytes(format)]
	}
	return cluster, ranges, true
}
