package fsm

import (
	"bytes"

	"github.com/twmb/murmur3"

	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// digestRecordBytes is added to each record's size when a DigestPart is filled, so that parts with small records and
// parts with large records take a similar time. Changing this constant or the hash function needs a new feature
// level.
const digestRecordBytes = 64

// Digest holds the hashes of a range of a space, by which replicas are compared (R49). The range is divided into
// parts, whose ends depend only on the compared records. Two replicas therefore have equal parts up to the first
// record in which the replicas differ.
type Digest struct {
	Parts []DigestPart
	// Next is the first key after the range, or nil at the end of the space.
	Next  []byte
	Bytes uint64
}

// DigestPart is the hash of consecutive records.
type DigestPart struct {
	FirstKey []byte
	Sum      uint64
}

// ReadDigest hashes the records from the given key on, in at most maxParts parts. A part ends with the record that
// brings its size to partBytes bytes or more.
func ReadDigest(it engine.Iterator, start []byte, maxParts, partBytes int) (Digest, error) {
	var d Digest
	room := 0
	for it.SeekGE(start); seekCompared(it); it.Next() {
		key, value := it.Key(), it.Value()
		if room <= 0 && len(d.Parts) >= maxParts {
			d.Next = bytes.Clone(key)
			break
		}
		if room <= 0 {
			d.Parts = append(d.Parts, DigestPart{FirstKey: bytes.Clone(key)})
			room = partBytes
		}
		d.Parts[len(d.Parts)-1].Sum += hashRecord(key, value)
		d.Bytes += uint64(len(key) + len(value))
		room -= len(key) + len(value) + digestRecordBytes
	}
	return d, it.Err()
}

// seekCompared skips the records that are not compared, and reports whether one remains.
func seekCompared(it engine.Iterator) bool {
	for it.Valid() && !keys.IsCompared(it.Key()) {
		if keys.Meta.Has(it.Key()) {
			it.Next()
			continue
		}
		_, end := keys.Prefix(it.Key()[0]).Bounds()
		it.SeekGE(end)
	}
	return it.Valid()
}

func hashRecord(key, value []byte) uint64 { return murmur3.SeedSum64(murmur3.Sum64(key), value) }
