package watch

import (
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// A resume token has this format, with big-endian integers:
//
//	format u8, cluster ID or signature u64, checksum of the watched key range u32
//	for each range of hashes, ascending: last hash u32, generation u32, version u64; in format 2 also history ID u32
//	checksum of all preceding bytes u32
//
// The token names no shard, store or router. It therefore stays valid when any of those is replaced (F8). It has
// format 1 if all history IDs are zero.
const (
	tokenFormatWithoutIDs = 1
	tokenFormat           = 2

	tokenHeadBytes = 1 + 8 + 4
	tokenPartBytes = 4 + 4 + 8 + historyIDBytes
	historyIDBytes = 4
	checksumBytes  = 4
)

// partBytes returns the size of a range in a plain token of the given format.
func partBytes(format byte) int {
	if format == tokenFormatWithoutIDs {
		return tokenPartBytes - historyIDBytes
	}
	return tokenPartBytes
}

// position is a point in the change history of a hash range. Positions are compared by version only.
type position struct {
	history
	version uint64
}

// history lets a store tell whether a position is still valid after the shard was recovered or has gone back (F5, F28).
type history struct{ generation, id uint32 }

func positionOf(p *kvpb.FeedPosition) position {
	return position{history{p.GetGeneration(), p.GetHistoryId()}, p.GetVersion()}
}

func (p position) message() *kvpb.FeedPosition {
	return &kvpb.FeedPosition{Generation: p.generation, HistoryId: p.id, Version: p.version}
}

func later(a, b position) position {
	if a.version > b.version || (a.version == b.version && a.generation > b.generation) {
		return a
	}
	return b
}

// mark says how far a watch has come in the change history of one hash range.
type mark struct {
	hashes partition.Range
	position
}

func beginToken(buffer []byte, cluster ident.ClusterID, selected uint32, marks int) []byte {
	b := append(slices.Grow(buffer[:0], tokenHeadBytes+marks*tokenPartBytes+checksumBytes), tokenFormat)
	b = binary.BigEndian.AppendUint64(b, uint64(cluster))
	return binary.BigEndian.AppendUint32(b, selected)
}

func appendMark(b []byte, m mark) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(m.hashes.Last))
	b = binary.BigEndian.AppendUint32(b, m.generation)
	b = binary.BigEndian.AppendUint64(b, m.version)
	return binary.BigEndian.AppendUint32(b, m.id)
}

// parseMark decodes the range at the start of b, apart from its first hash.
func parseMark(b []byte, format byte) (m mark) {
	m.hashes.Last, m.generation, m.version = partition.Hash(binary.BigEndian.Uint32(b)), binary.BigEndian.Uint32(b[4:]), binary.BigEndian.Uint64(b[8:])
	if format != tokenFormatWithoutIDs {
		m.id = binary.BigEndian.Uint32(b[16:])
	}
	return m
}

// dropUnusedIDs converts a token without its checksum to the lowest format that holds it, in place.
func dropUnusedIDs(b []byte) []byte {
	for part := range slices.Chunk(b[tokenHeadBytes:], tokenPartBytes) {
		if parseMark(part, tokenFormat).id != 0 {
			return b
		}
	}
	narrow := b[:tokenHeadBytes]
	for part := range slices.Chunk(b[tokenHeadBytes:], tokenPartBytes) {
		narrow = append(narrow, part[:partBytes(tokenFormatWithoutIDs)]...)
	}
	narrow[0] = tokenFormatWithoutIDs
	return narrow
}

func endToken(b []byte) []byte { return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)) }

// parseToken decodes a resume token into a position for each hash range of the watch. It also accepts the shorter
// format that PackToken writes.
func parseToken(token []byte, by *issuer, s *selection) ([]mark, *kvpb.ErrorDetail) {
	malformed := kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "the resume token is malformed: pass one of an earlier watch unchanged")
	body := token[:max(0, len(token)-checksumBytes)]
	switch {
	case len(body) < tokenHeadBytes || crc32.ChecksumIEEE(body) != binary.BigEndian.Uint32(token[len(body):]):
		return nil, malformed
	case body[0] != tokenFormat && body[0] != tokenFormatWithoutIDs:
		return nil, kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT,
			"the resume token has format %d, and this router knows %d: upgrade the router", body[0], tokenFormat)
	case keyspace.InNamespace(s.span.Start) && binary.BigEndian.Uint32(body[9:]) == s.checksumInOtherLayout():
		return nil, kvpb.Detail(kvpb.Reason_REASON_HISTORY_GONE, "the namespace has changed its layout: watch again without the token, with the state first")
	case binary.BigEndian.Uint32(body[9:]) != s.checksum():
		return nil, kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "the resume token belongs to a watch of other keys: give the same key, prefix or range")
	}
	format := body[0]
	from, rest := ident.ClusterID(binary.BigEndian.Uint64(body[1:])), body[tokenHeadBytes:]
	if isPacked(body) {
		var ok bool
		if from, rest, ok = unpackRanges(rest, format); !ok {
			return nil, malformed
		}
	}
	if d := by.check(from, format, s.hashes.First, rest); d != nil {
		return nil, d
	}
	var marks []mark
	next := uint64(s.hashes.First)
	for ; len(rest) >= partBytes(format); rest = rest[partBytes(format):] {
		m := parseMark(rest, format)
		if uint64(m.hashes.Last) < next || len(marks) == maxParts {
			return nil, malformed
		}
		m.hashes.First = partition.Hash(next)
		marks = append(marks, m)
		next = uint64(m.hashes.Last) + 1
	}
	if len(rest) > 0 || next != uint64(s.hashes.Last)+1 {
		return nil, malformed
	}
	return marks, nil
}
