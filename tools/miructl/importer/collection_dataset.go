package importer

import (
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// spooled describes one collection that an import has read and saved in temporary files. The collection's elements
// are stored separately, in Dataset.pieces.
type spooled struct {
	Key      []byte
	ExpiryMs int64 // the expiry time in ms since 1970, or 0 for never
	// At is the offset in the file Dataset.pieces at which the collection's elements begin.
	At     int64
	Digest bulk.Digest
	// Small is set if the collection is stored as a single chunk of at most smallBytes. Several small collections are
	// written to the cluster in one call.
	Small bool
	// FieldsExpire is set for a hash with a field that has an expiry.
	FieldsExpire bool
}

const smallBytes = 16 << 10

func (c spooled) expiry() time.Time {
	if c.ExpiryMs == 0 {
		return time.Time{}
	}
	return time.UnixMilli(c.ExpiryMs)
}

// collections yields a description of each collection that the import has saved in its temporary files.
func (s *Dataset) collections() iter.Seq2[spooled, error] {
	return func(yield func(spooled, error) bool) {
		decoder := gob.NewDecoder(io.NewSectionReader(s.index, 0, math.MaxInt64))
		for {
			var c spooled
			err := decoder.Decode(&c)
			if errors.Is(err, io.EOF) || !yield(c, err) || err != nil {
				return
			}
		}
	}
}

// builder saves the elements of one imported collection in the dataset's temporary file, in chunks that are called
// pieces. Only builder.finish adds the collection to the dataset. So it is safe to abandon a builder, which just
// leaves unused bytes in the file.
type builder struct {
	to    *Dataset
	about spooled
	piece collection.Piece
	bytes int64
}

// uncarriable is the error for a collection element that the cluster cannot hold. The import then omits the whole
// collection, and lists this text as the reason. Omitting only the element would corrupt the collection, for example
// by shifting a list's indexes.
type uncarriable string

func (u uncarriable) Error() string { return string(u) }

func (s *Dataset) begin(key string, t collection.Type, expiryMs int64) *builder {
	return &builder{
		to: s, about: spooled{Key: slices.Concat(s.keyPrefix, []byte(key)), ExpiryMs: expiryMs, At: s.pieces.End},
		piece: collection.Piece{Type: t}, bytes: int64(len(key)),
	}
}

func (b *builder) add(words ...string) error {
	if excess := excessOf(b.piece.Type, words); excess != "" {
		return uncarriable(fmt.Sprintf("%v with %s", b.piece.Type, excess))
	}
	e := make(collection.Element, len(words))
	for i, word := range words {
		e[i] = []byte(word)
		b.bytes += int64(len(word))
	}
	if b.piece.Type == collection.Hash && e.FieldExpiry() != 0 {
		b.about.FieldsExpire = true
	}
	if b.piece.Add(e) {
		return nil
	}
	if err := b.flush(); err != nil {
		return err
	}
	b.piece.Add(e)
	return nil
}

// excessOf describes the size limit that an element exceeds. It returns "" if the cluster can hold the element.
func excessOf(t collection.Type, words []string) string {
	// groupWords is how many leading strings of a stream's element must be checked for long group or consumer names.
	// For example, a pending entry starts with four strings: its kind, the group, the entry ID and the consumer.
	const groupWords = 4
	longName := func(name string) bool { return len(name) > collection.MaxGroupName }
	switch {
	case t == collection.Stream && words[0] == collection.StreamEntry:
		if entryBytes(words[2:]) > collection.MaxValue {
			return fmt.Sprintf("an entry over %d MiB", collection.MaxValue>>20)
		}
	case t == collection.Stream:
		if slices.ContainsFunc(words[:groupWords], longName) {
			return fmt.Sprintf("a group or consumer name over %d KiB", collection.MaxGroupName>>10)
		}
	case t != collection.List && len(words[0]) > collection.MaxName:
		return fmt.Sprintf("a field or member over %d MiB", collection.MaxName>>20)
	case slices.ContainsFunc(words, func(word string) bool { return len(word) > collection.MaxValue }):
		return fmt.Sprintf("a value over %d MiB", collection.MaxValue>>20)
	case t == collection.Hash && len(words[0])+len(words[1]) > collection.MaxField:
		return fmt.Sprintf("a field and its value over %d KiB together", collection.MaxField>>10)
	}
	return ""
}

// entryBytes returns the encoded size of a stream entry's fields and values, each with its length prefix. A store
// applies its size limit to this figure.
func entryBytes(words []string) (size int) {
	var length [binary.MaxVarintLen64]byte
	for _, word := range words {
		size += binary.PutUvarint(length[:], uint64(len(word))) + len(word)
	}
	return size
}

func (b *builder) flush() error {
	p := bulk.PieceOf(b.piece)
	b.about.Digest.Add(p)
	b.piece = collection.Piece{Type: b.piece.Type, Offset: b.about.Digest.Elements}
	b.to.seen.Add(int64(len(p.Elements)))
	return temporaryFileError(b.to.pieces.AddPiece(p))
}

func (b *builder) finish() error {
	s := b.to
	// If no element was read, the key has vanished from Redis since SCAN listed it. Count it as expired. An empty
	// stream does not end up here, because its metadata counts as an element.
	if len(b.piece.Elements) == 0 {
		s.Expired++
		return nil
	}
	b.piece.Last = true
	b.about.Small = b.piece.Offset == 0 && b.bytes <= smallBytes
	if err := b.flush(); err != nil {
		return err
	}
	s.count(b.bytes, b.about.ExpiryMs)
	s.Collections++
	s.Elements += int64(b.about.Digest.Elements)
	b.noteIfLarge()
	return temporaryFileError(s.indexEncoder.Encode(b.about))
}

// noteIfLarge lists a collection that exceeds one reply of a store. Whether a command can still read it whole depends on
// the memory of the routers that will serve it, which the import cannot know.
func (b *builder) noteIfLarge() {
	const framingBytes = 4 // about what a reply adds to an element
	if s := b.to; uint64(b.bytes)+framingBytes*b.about.Digest.Elements > collection.MaxReply {
		s.Large.Max = maxLargeNamed // not earlier, because JSON omits only the zero value
		s.Large.Add(s.into, b.about.Key[len(s.keyPrefix):], b.about.Digest.Type, uint64(b.bytes))
	}
}

// pieces reads the collection's elements from the dataset's temporary file, and yields them in chunks.
func (c spooled) pieces(s *Dataset) iter.Seq2[client.Piece, error] { return s.pieces.Pieces(c.At) }
