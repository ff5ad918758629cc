package collection

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"strconv"
)

// StreamID identifies an entry of a stream. Entries are ordered by their IDs, and none has the zero ID.
type StreamID struct{ Ms, Seq uint64 }

// InvalidStreamID is Redis's error message for an argument that is not a valid stream ID.
const InvalidStreamID = "ERR Invalid stream ID specified as stream command argument"

const (
	streamIDBytes   = 16
	maxStreamIDText = 127 // maxStreamIDText is the maximum length of a stream ID in text form. Redis has the same limit.
)

// MaxStreamID returns the last possible ID.
func MaxStreamID() StreamID { return StreamID{math.MaxUint64, math.MaxUint64} }

// ParseStreamID parses an ID of the form "ms-seq" or "ms". For the second form, the sequence number is the argument
// missingSeq.
func ParseStreamID(text []byte, missingSeq uint64) (id StreamID, ok bool) {
	if len(text) > maxStreamIDText {
		return id, false
	}
	ms, seq, hasSeq := bytes.Cut(text, []byte("-"))
	id.Ms, ok = parseIDPart(ms)
	id.Seq = missingSeq
	if ok && hasSeq {
		id.Seq, ok = parseIDPart(seq)
	}
	return id, ok
}

// ParseStreamBound is like ParseStreamID, but also accepts "-" for the lowest ID and "+" for the highest ID.
func ParseStreamBound(text []byte, missingSeq uint64) (id StreamID, ok bool) {
	switch string(text) {
	case "-":
		return StreamID{}, true
	case "+":
		return MaxStreamID(), true
	}
	return ParseStreamID(text, missingSeq)
}

// parseIDPart parses one of the two numbers of a stream ID. Like Redis, it accepts leading blanks, a plus sign and
// leading zeros.
func parseIDPart(text []byte) (uint64, bool) {
	digits := bytes.TrimPrefix(bytes.TrimLeft(text, " \t\n\v\f\r"), []byte("+"))
	n, err := strconv.ParseUint(string(digits), 10, 64)
	return n, err == nil
}

// Compare returns -1, 0 or 1 if id is lower than, equal to or higher than the other ID.
func (id StreamID) Compare(other StreamID) int {
	return cmp.Or(cmp.Compare(id.Ms, other.Ms), cmp.Compare(id.Seq, other.Seq))
}

func (id StreamID) less(other StreamID) bool { return id.Compare(other) < 0 }

// IsZero reports whether id is 0-0.
func (id StreamID) IsZero() bool { return id == StreamID{} }

// Next returns the ID after id, unless id is the last possible one.
func (id StreamID) Next() (next StreamID, ok bool) {
	if id.Seq == math.MaxUint64 {
		return StreamID{Ms: id.Ms + 1}, id.Ms < math.MaxUint64
	}
	return StreamID{id.Ms, id.Seq + 1}, true
}

// Previous returns the ID before id, unless id is zero.
func (id StreamID) Previous() (previous StreamID, ok bool) {
	if id.Seq == 0 {
		return StreamID{id.Ms - 1, math.MaxUint64}, id.Ms > 0
	}
	return StreamID{id.Ms, id.Seq - 1}, true
}

// Text returns "ms-seq".
func (id StreamID) Text() []byte {
	text := strconv.AppendUint(make([]byte, 0, 24), id.Ms, 10)
	return strconv.AppendUint(append(text, '-'), id.Seq, 10)
}

// AppendInts appends the ID as two integers, which is its form in Op.Ints.
func (id StreamID) AppendInts(ints []int64) []int64 {
	return append(ints, int64(id.Ms), int64(id.Seq))
}

// streamIDAt returns the ID that is stored in op.Ints[i] and op.Ints[i+1].
func streamIDAt(op *Op, i int) StreamID { return StreamID{uint64(op.Int(i)), uint64(op.Int(i + 1))} }

func parseStreamIDs(texts [][]byte) ([]StreamID, error) {
	ids := make([]StreamID, len(texts))
	for i, text := range texts {
		var ok bool
		if ids[i], ok = ParseStreamID(text, 0); !ok {
			return nil, failed(InvalidStreamID)
		}
	}
	return ids, nil
}

// keyUnder returns a new key that consists of the given prefix and the ID. Keys with the same prefix sort in the
// order of their IDs.
func (id StreamID) keyUnder(prefix []byte) []byte {
	key := append(make([]byte, 0, len(prefix)+streamIDBytes), prefix...)
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(key, id.Ms), id.Seq)
}

// streamIDOf returns the ID with which a key ends.
func streamIDOf(key []byte) StreamID {
	end := key[len(key)-streamIDBytes:]
	return StreamID{binary.BigEndian.Uint64(end), binary.BigEndian.Uint64(end[8:])}
}
