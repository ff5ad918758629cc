package rest

import (
	"encoding/base64"
	"encoding/binary"
	"net/http"
	"slices"
	"strconv"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
)

// piece is the JSON form of one page of a collection's elements.
type piece struct {
	Type     string    `json:"type"`
	Version  number    `json:"version"`
	Expires  timestamp `json:"expires,omitempty"`
	Elements []element `json:"elements"`
	// NextPageToken lets the client ask for the next page of elements. It is absent from the last page.
	NextPageToken string `json:"next_page_token,omitempty"`
	// NextOffset is where that page begins. Unlike the token, it can be used after the key has been written.
	NextOffset uint64 `json:"next_offset,omitempty"`
}

// element is the JSON form of one element of a collection. Only the fields that apply to the collection's type are
// set.
type element struct {
	Field        *string   `json:"field,omitempty"`
	FieldBase64  []byte    `json:"field_base64,omitempty"`
	Value        *string   `json:"value,omitempty"`
	ValueBase64  []byte    `json:"value_base64,omitempty"`
	Expires      timestamp `json:"expires,omitempty"`
	Member       *string   `json:"member,omitempty"`
	MemberBase64 []byte    `json:"member_base64,omitempty"`
	Score        string    `json:"score,omitempty"` // text, because JSON has no infinity
	ID           string    `json:"id,omitempty"`
	Offset       string    `json:"offset,omitempty"`
	Fields       []element `json:"fields,omitempty"`
}

// pieceTokenBytes is the size of the page token for reading a collection. The token holds the collection's version
// and the offset of the next page.
const pieceTokenBytes = 8 + 8

// wordBytes is roughly the memory overhead of one decoded word. A word is one string in a collection's element, such
// as a hash field or its value.
const wordBytes = 160

// maxElementLimit caps the parameter "limit". No piece has so many elements.
const maxElementLimit = 1 << 20

func (h *handler) collection(w http.ResponseWriter, r *http.Request) {
	q := queryOf(r)
	request := &kvpb.DumpRequest{Key: []byte(r.PathValue("key")), Stale: q.stale(), Offset: q.uint("offset")}
	limit := min(q.uint("limit"), maxElementLimit)
	if limit > 0 {
		request.Stretches = []uint64{limit + 1} // the further element shows whether another page follows
	}
	var version uint64
	switch token := q.token("page_token"); {
	case len(token) == 0:
	case request.Offset > 0:
		q.fail(invalid("give offset or page_token, not both"))
	case len(token) == pieceTokenBytes:
		version, request.Offset = binary.BigEndian.Uint64(token), binary.BigEndian.Uint64(token[8:])
	default:
		q.fail(invalid("the page token is not that of a collection: pass next_page_token unchanged"))
	}
	ctx, cancel := q.withTimeout(r, h.config.DefaultTimeout)
	defer cancel()
	if d := q.done(); d != nil {
		refuse(w, d)
		return
	}
	got, err := h.config.KV.Dump(ctx, request)
	switch {
	case err != nil:
		refuse(w, detailOf(err))
	case version != 0 && got.Version != version:
		refuseAs(w, http.StatusPreconditionFailed, invalid("the key was written after the previous piece: read it again without a page token"))
	case got.Piece == nil:
		reply(w, http.StatusNotFound, absent{})
	default:
		cutPiece(got.Piece, int(limit))
		h.replyPiece(w, got)
	}
}

// cutPiece keeps at most "limit" elements, or all if that is zero. It also ends a stream with its entries, because the
// consumer groups after them would only give empty pages.
func cutPiece(p *kvpb.Piece, limit int) {
	if p.Type == kvpb.ValueType_VALUE_TYPE_STREAM {
		end := slices.IndexFunc(p.Elements, func(e *kvpb.Element) bool {
			tag := string(e.Words[0])
			return tag != collection.StreamCounters && tag != collection.StreamEntry
		})
		if end >= 0 {
			p.Elements, p.Last = p.Elements[:end], true
		}
	}
	if limit > 0 && len(p.Elements) > limit {
		p.Elements, p.Last = p.Elements[:limit], false
	}
}

func (h *handler) replyPiece(w http.ResponseWriter, got *kvpb.DumpResponse) {
	size := 2 * got.SizeVT() // the data is held twice: decoded, and as text
	for _, e := range got.Piece.Elements {
		size += len(e.Words) * wordBytes
	}
	release, d := h.reserve(int64(size))
	if d != nil {
		refuse(w, d)
		return
	}
	defer release()
	replyValues(w, http.StatusOK, pieceOf(got), size)
}

func pieceOf(got *kvpb.DumpResponse) piece {
	p := piece{Type: typeName(got.Piece.Type), Version: number(got.Version), Expires: timestamp(got.ExpiryMs), Elements: []element{}}
	for _, e := range got.Piece.Elements {
		if converted, ok := elementOf(got.Piece.Type, e.Words); ok {
			p.Elements = append(p.Elements, converted)
		}
	}
	if !got.Piece.Last {
		p.NextOffset = got.Piece.Offset + uint64(len(got.Piece.Elements))
		token := binary.BigEndian.AppendUint64(nil, got.Version)
		token = binary.BigEndian.AppendUint64(token, p.NextOffset)
		p.NextPageToken = base64.RawURLEncoding.EncodeToString(token)
	}
	return p
}

// elementOf converts one element of a collection, given as a list of strings, to its JSON form. It returns false if
// the element is a stream's metadata, such as a consumer group, rather than an entry.
func elementOf(t kvpb.ValueType, words [][]byte) (e element, ok bool) {
	switch t {
	case kvpb.ValueType_VALUE_TYPE_HASH:
		e.Field, e.FieldBase64 = split(words[0])
		e.Value, e.ValueBase64 = split(words[1])
		if len(words) > 2 {
			ms, _ := strconv.ParseUint(string(words[2]), 10, 64) // cannot fail, because a store has formatted the number
			e.Expires = timestamp(ms)
		}
	case kvpb.ValueType_VALUE_TYPE_SET:
		e.Member, e.MemberBase64 = split(words[0])
	case kvpb.ValueType_VALUE_TYPE_ZSET:
		e.Member, e.MemberBase64 = split(words[0])
		e.Score = string(words[1])
	case kvpb.ValueType_VALUE_TYPE_LIST, kvpb.ValueType_VALUE_TYPE_STRING:
		e.Value, e.ValueBase64 = split(words[0])
	case kvpb.ValueType_VALUE_TYPE_BITMAP:
		e.Offset = string(words[0])
		e.Value, e.ValueBase64 = split(words[1])
	case kvpb.ValueType_VALUE_TYPE_STREAM:
		if string(words[0]) != collection.StreamEntry {
			return e, false
		}
		e.ID = string(words[1])
		for pair := range slices.Chunk(words[2:], 2) {
			field, _ := elementOf(kvpb.ValueType_VALUE_TYPE_HASH, pair)
			e.Fields = append(e.Fields, field)
		}
	}
	return e, true
}
