package fsm

import (
	"bytes"

	"github.com/twmb/murmur3"

	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// ReadDigest divides a key range into parts of similar size, which should take a similar time to hash. Even a tiny
// record takes time, so digestRecordBytes is added to the size of each record.
//
// Replicas compare the hashes, so changing this constant or the hash function needs a new feature level.
const digestRecordBytes = 64

// Digest holds checksums of a key range, for comparing replicas (R49). The range is divided into parts, each with its
// own checksum. The boundaries of the parts depend only on the data. If two replicas differ in a record, all parts
// before that record still match.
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

// ReadDigest computes checksums of the records from the key "start" on. It groups consecutive records into parts,
// each with its own checksum. A part ends once it has reached partBytes bytes, and reading stops after maxParts
// parts.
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

// seekCompared moves the iterator past the records that are left out when replicas compare their data. It returns
// false if no record remains.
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
