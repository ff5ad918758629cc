package segment

import (
	"encoding/binary"
	"hash/crc32"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// This is the layout of a record in a segment file. Numbers with a stated size are little-endian, and the others are
// unsigned varints:
//
//	checksum u32   CRC-32C of the rest of the record, seeded with the file header's checksum,
//	               so that the record is valid only in this file
//	length   u32   of the payload
//	payload:
//	  kind   u8
//	  flags  u8
//	  peer   u64
//	  shard, generation
//	  position: index, term          if the flag positioned is set
//	  hard state: term, vote, commit if the flag hard is set
//	  count of entries, and if it is not 0: first index, count x {term, type u8, length, data}
//
// A record of the kind seal has a different payload: the kind, and the number and final length of the previous file.
const recordBytes = 8 // the size of a record's header: checksum and length

type kind uint8

const (
	// appendRecord stores a raftlog.Append, which has new entries or a new hard state.
	//
	// Each file must be replayable without the earlier files. So the record states its position in the log: the index
	// and term of the preceding entry. It omits the position if earlier records in the same file imply it.
	appendRecord kind = iota + 1
	// resetRecord stores a raftlog.Reset, which drops all entries. The log continues after the position in the
	// record.
	resetRecord
	// forgetRecord stores a raftlog.Forget. It says that the replica has left this store, and its log is no longer
	// needed.
	forgetRecord
	// imageBegin, imageEntries and imageEnd together store a raftlog.Image, a copy of a whole log. imageBegin has the
	// hard state and the position before the first entry. Each imageEntries record has some entries, and imageEnd has
	// the last position. An image without its imageEnd is ignored.
	imageBegin
	imageEntries
	imageEnd
	// seal is the first record of a segment file. It holds the final length of the previous file, so that a restart
	// can detect a truncation. A worker's very first file has no such record. The name is unrelated to the seal of a
	// generation.
	seal
)

const (
	positioned = 1 << iota
	hard
	knownFlags = positioned | hard
)

// imagePiece is roughly how many bytes of entries go into one record when a whole log is written (an image).
const imagePiece = 256 << 10

// record is a decoded record. The slice of entries is reused for the next record, and the entries' data points into
// the encoded bytes.
type record struct {
	kind       kind
	flags      uint8
	peer       ident.PeerID
	shard      ident.ShardID
	generation uint32
	position   raftlog.Position
	hard       raftmsg.HardState
	entries    []*raftpb.Entry

	// sealed is the number of the previous segment file. Only a file's first record, of the kind "seal", sets it.
	sealed uint64
	// sealedLength is the final length of the previous segment file. Only a file's first record, of the kind "seal",
	// sets it.
	sealedLength uint32
}

// encoder appends records to a buffer that it keeps.
type encoder struct {
	buf  []byte
	seed uint32 // the initial value of each record's checksum: the checksum of the file's header
}

func (e *encoder) reset(seed uint32) {
	const keep = 4 << 20
	if cap(e.buf) > keep {
		e.buf = nil // free a buffer that has grown large, as it can when a whole log is written
	}
	e.buf, e.seed = e.buf[:0], seed
}

// reserve grows the buffer once, by enough to encode all the given log changes. Growing it by appends would copy
// large entries repeatedly.
func (e *encoder) reserve(frames []raftlog.Frame) {
	bytes := 0
	for i := range frames {
		bytes += frames[i].Bytes()
	}
	e.buf = slices.Grow(e.buf, bytes)
}

// begin starts a record. It leaves room for the checksum and the length, which the end method fills in.
func (e *encoder) begin() (at int) {
	at = len(e.buf)
	e.buf = append(e.buf, 0, 0, 0, 0, 0, 0, 0, 0)
	return at
}

func (e *encoder) end(at int) {
	rec := e.buf[at:]
	binary.LittleEndian.PutUint32(rec[4:], uint32(len(rec)-recordBytes))
	binary.LittleEndian.PutUint32(rec, crc32.Update(e.seed, castagnoli, rec[4:]))
}

func (e *encoder) record(k kind, f *raftlog.Frame, position *raftlog.Position, hs *raftmsg.HardState, entries []*raftpb.Entry) {
	at := e.begin()
	flags := uint8(0)
	if position != nil {
		flags |= positioned
	}
	if hs != nil {
		flags |= hard
	}
	b := append(e.buf, byte(k), flags)
	b = binary.LittleEndian.AppendUint64(b, uint64(f.Peer))
	b = binary.AppendUvarint(b, uint64(f.Shard))
	b = binary.AppendUvarint(b, uint64(f.Generation))
	if position != nil {
		b = binary.AppendUvarint(b, position.Index)
		b = binary.AppendUvarint(b, position.Term)
	}
	if hs != nil {
		b = binary.AppendUvarint(b, hs.Term)
		b = binary.AppendUvarint(b, hs.Vote)
		b = binary.AppendUvarint(b, hs.Commit)
	}
	e.buf = appendEntries(b, entries)
	e.end(at)
}

func appendEntries(b []byte, entries []*raftpb.Entry) []byte {
	b = binary.AppendUvarint(b, uint64(len(entries)))
	if len(entries) == 0 {
		return b
	}
	b = binary.AppendUvarint(b, entries[0].GetIndex())
	for i := range entries {
		entry := entries[i]
		b = binary.AppendUvarint(b, entry.GetTerm())
		b = append(b, byte(entry.GetType()))
		b = binary.AppendUvarint(b, uint64(len(entry.Data)))
		b = append(b, entry.Data...)
	}
	return b
}

// frame encodes f as an appendRecord or a resetRecord. p is the index and term of the entry that precedes any new
// entries. If "stated" is false, the record omits p, and a replay infers it from earlier records.
func (e *encoder) frame(k kind, f *raftlog.Frame, p raftlog.Position, stated bool) {
	position, hs := &p, &f.HardState
	if !stated {
		position = nil
	}
	if !hasHard(f) {
		hs = nil
	}
	e.record(k, f, position, hs, f.Entries)
}

// image encodes a whole log.
func (e *encoder) image(f *raftlog.Frame) {
	e.record(imageBegin, f, &f.Base, &f.HardState, nil)
	last := f.Base
	for rest := f.Entries; len(rest) > 0; {
		n := pieceOf(rest)
		e.record(imageEntries, f, nil, nil, rest[:n])
		last = raftlog.Position{Index: rest[n-1].GetIndex(), Term: rest[n-1].GetTerm()}
		rest = rest[n:]
	}
	e.record(imageEnd, f, &last, nil, nil)
}

// pieceOf returns how many of the entries go into the next record when a whole log is written in pieces. A piece has
// at least one entry.
func pieceOf(entries []*raftpb.Entry) int {
	n, bytes := 0, 0
	for n < len(entries) && bytes < imagePiece {
		bytes += len(entries[n].Data)
		n++
	}
	return n
}

// seal encodes the record that begins a new file. The record holds the number and final length of the previous file,
// so that recovery can detect a truncation.
func (e *encoder) seal(number uint64, length uint32) {
	at := e.begin()
	b := append(e.buf, byte(seal))
	b = binary.AppendUvarint(b, number)
	e.buf = binary.AppendUvarint(b, uint64(length))
	e.end(at)
}
