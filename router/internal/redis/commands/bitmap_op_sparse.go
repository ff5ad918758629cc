package commands

import (
	"errors"
	"slices"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/shard/collection"
)

// sparse is a string in the form of a [collection.Bitmap]: its length, and its pages that have a set bit, in order.
// BITOP uses it if a source is a bitmap, so that it moves only what is stored (C40).
type sparse struct {
	length int
	pages  []collection.Patch
	bytes  int
}

func (k *composer) combineSparse(operator string, destination []byte, sources [][]byte) (collection.Value, error) {
	var result sparse
	held := k.job.Held()
	for i, key := range sources {
		source, err := k.readSparse(key)
		switch {
		case err != nil:
		case i == 0 && operator != "not":
			result = source
		default:
			result, err = k.combinePages(operator, result, source)
		}
		if err != nil {
			return nullValue, err
		}
		k.job.ReleaseTo(held)
		if err := k.hold(result.bytes); err != nil {
			return nullValue, err
		}
	}
	return intValue(int64(result.length)), k.storeSparse(destination, result)
}

func (k *composer) readSparse(key []byte) (s sparse, err error) {
	t, _, err := k.typeOf(key)
	if err != nil {
		return s, err
	}
	if t != collection.Bitmap {
		value, _, err := k.get(key)
		return sparse{length: len(value), pages: slices.Collect(collection.Patch{Data: value}.Pages()), bytes: len(value)}, err
	}
	for piece := (collection.Piece{}); !piece.Last; {
		dumped, err := k.run(key, collection.DumpOp(piece.Offset+uint64(len(piece.Elements))))
		if err != nil {
			return s, err
		}
		if piece, err = collection.ParsePiece(dumped.Bytes); err != nil {
			return s, err
		}
		for _, e := range piece.Elements {
			p, _ := e.Patch()
			if s.length == 0 {
				s.length = p.At
			} else if err := k.addPage(&s, p); err != nil {
				return s, err
			}
		}
	}
	return s, nil
}

func (k *composer) addPage(to *sparse, p collection.Patch) error {
	bytes := len(p.Data) + decodedValueBytes
	to.pages, to.bytes = append(to.pages, p), to.bytes+bytes
	if to.bytes > maxBitOpBytes {
		return k.errBitOpTooLarge(maxBitOpBytes)
	}
	if to.bytes > collection.MaxReply && to.bytes-bytes <= collection.MaxReply {
		if err := k.job.Tx().Enlarge(); err != nil {
			return err
		}
	}
	return k.holdAndPace(bytes)
}

// combinePages is combineBits for each page that either string stores. NOT also fills the gaps.
func (k *composer) combinePages(operator string, a, b sparse) (result sparse, err error) {
	result.length = max(a.length, b.length)
	if operator == "not" && result.length-b.bytes > maxBitOpBytes {
		return result, k.errBitOpTooLarge(maxBitOpBytes)
	}
	for at := 0; ; at += collection.PageBytes {
		if operator != "not" {
			at = min(a.nextPage(result.length), b.nextPage(result.length))
		}
		if at >= result.length {
			return result, nil
		}
		size := min(collection.PageBytes, result.length-at)
		page := a.takePage(at, size)
		combineBits(operator, page, b.takePage(at, size))
		for p := range (collection.Patch{At: at, Data: page}).Pages() {
			if err := k.addPage(&result, collection.Patch{At: p.At, Data: slices.Clone(p.Data)}); err != nil {
				return result, err
			}
		}
	}
}

// nextPage returns the offset at which the first page starts.
func (s *sparse) nextPage(ifNone int) int {
	if len(s.pages) == 0 {
		return ifNone
	}
	return s.pages[0].At - s.pages[0].At%collection.PageBytes
}

// takePage returns the bytes of the page at an offset. It removes that page, if it is the first.
func (s *sparse) takePage(at, size int) []byte {
	page := make([]byte, size)
	if s.nextPage(-1) == at {
		copy(page[s.pages[0].At-at:], s.pages[0].Data)
		s.pages = s.pages[1:]
	}
	return page
}

func (k *composer) storeSparse(key []byte, s sparse) error {
	target := loader{into: k, key: key, typ: collection.Bitmap}
	piece := collection.Piece{Type: collection.Bitmap}
	piece.Add(collection.Patch{At: s.length}.Element())
	for rest := s.pages; !piece.Last; {
		for len(rest) > 0 && piece.Add(rest[0].Element()) {
			rest = rest[1:]
		}
		piece.Last = len(rest) == 0
		switch err := target.add(collection.AppendPiece(nil, &piece)); {
		case errors.Is(err, errNoPieces):
			return k.errBitOpTooLarge(optimistic.MaxCommitBytes)
		case err != nil:
			return err
		}
		piece = collection.Piece{Type: piece.Type, Offset: piece.Offset + uint64(len(piece.Elements)), Last: piece.Last}
	}
	return nil
}

func (k *composer) errBitOpTooLarge(limit int) error {
	return k.exceed(redislimit.Value.Errorf("ERR the value is too large for BITOP, whose sources and result may each store %d bytes here; nothing was written: "+
		"divide the bitmap among several keys", limit))
}
