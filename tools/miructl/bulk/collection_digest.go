package bulk

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/collection"
)

// Digest is a checksum of a collection's elements that does not depend on how the elements are divided into pieces.
// Their order counts only in a list. The checksum leaves out the times of a stream's consumers and pending entries,
// because an import computes those times from its own clock.
type Digest struct {
	Type     client.Type
	Elements uint64
	Sum      uint64
}

// Add adds the elements of the collection's next piece to the digest.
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

// isTime reports whether an element of a dumped stream holds a time at the given index. The argument tag is the
// element's first word, which says what kind of element it is.
func isTime(tag string, word int) bool {
	const seen, active, delivered = 3, 4, 4
	return tag == collection.StreamConsumer && (word == seen || word == active) || tag == collection.StreamPending && word == delivered
}

// String completes the phrase "the key holds".
func (d Digest) String() string {
	return fmt.Sprintf("a %v of %s with checksum %016x", d.Type, plural.Of(d.Elements, "element"), d.Sum)
}
