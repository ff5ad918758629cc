package bulk

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/collection"
)

// Digest is a checksum of a collection's elements. It is the same however the collection was divided into chunks. The
// order of the elements matters only for a list. For a stream, the timestamps of consumers and pending entries are
// left out. An import recomputes those from its own clock.
type Digest struct {
	Type     client.Type
	Elements uint64
	Sum      uint64
}

// Add adds the next chunk of the collection's elements to the digest.
func (d *Digest) Add(p client.Piece) {
	d.Type = p.Type
	var text []byte
	for _, e := range p.Elements {
		text = text[:0]
		if p.Type == client.TypeList {
			text = binary.AppendUvarint(text, d.Elements)
		}
		for i, word := range e {
			if p.Type != client.TypeStream || !isTime(string(e[0]), i) {
				text = append(binary.AppendUvarint(text, uint64(len(word))), word...)
			}
		}
		sum := sha256.Sum256(text)
		d.Sum += binary.BigEndian.Uint64(sum[:])
		d.Elements++
	}
}

// Client.Dump returns each consumer and each pending entry of a stream as a list of strings. The first string is a
// tag that names the kind of list. isTime reports whether a list with the given tag has a timestamp at the index
// "word".
func isTime(tag string, word int) bool {
	const seen, active, delivered = 3, 4, 4
	return (tag == collection.StreamConsumer && (word == seen || word == active)) || (tag == collection.StreamPending && word == delivered)
}

// String describes the collection for messages, in words that can follow "the key holds".
func (d Digest) String() string {
	return fmt.Sprintf("a %v of %s with checksum %016x", d.Type, plural.Of(d.Elements, "element"), d.Sum)
}

// Outlasting returns p without the hash fields that expire by the given time. Other types of collections are returned
// unchanged.
func Outlasting(p client.Piece, at time.Time) client.Piece {
	expires := func(e client.Element) bool {
		ms := collection.Element(e).FieldExpiry()
		return ms != 0 && int64(ms) <= at.UnixMilli()
	}
	if p.Type == client.TypeHash && slices.ContainsFunc(p.Elements, expires) {
		p.Elements = slices.DeleteFunc(slices.Clone(p.Elements), expires)
	}
	return p
}
