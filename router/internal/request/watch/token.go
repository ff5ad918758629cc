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
//	for each range of hashes, ascending: last hash u32, generation u32, version u64
//	checksum of all preceding bytes u32
//
// The token names no shard, store or router. It therefore stays valid when any of those is replaced (F8).
const (
	tokenFormat    = 1
	tokenHeadBytes = 1 + 8 + 4
	tokenPartBytes = 4 + 4 + 8
	checksumBytes  = 4
)

// position is a point in the change history of a hash range. Positions are compared by version only. The generation
// lets a store tell whether the position is still valid after recoveries of the shard (F5).
type position struct {
	generation uint32
	version    uint64
}

func positionOf(p *kvpb.FeedPosition) position { return position{p.GetGeneration(), p.GetVersion()} }

func (p position) message() *kvpb.FeedPosition {
	return &kvpb.FeedPosition{Generation: p.generation, Version: p.version}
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
	return binary.BigEndian.AppendUint64(b, m.version)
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
	case body[0] != tokenFormat:
		return nil, kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT,
			"the resume token has format %d, and this router knows %d: upgrade the router", body[0], tokenFormat)
	case keyspace.InNamespace(s.span.Start) && binary.BigEndian.Uint32(body[9:]) == s.checksumInOtherLayout():
		return nil, kvpb.Detail(kvpb.Reason_REASON_HISTORY_GONE, "the namespace has changed its layout: watch again without the token, with the state first")
	case binary.BigEndian.Uint32(body[9:]) != s.checksum():
		return nil, kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "the resume token belongs to a watch of other keys: give the same key, prefix or range")
	}
	from, rest := ident.ClusterID(binary.BigEndian.Uint64(body[1:])), body[tokenHeadBytes:]
	if isPacked(body) {
		var ok bool
		if from, rest, ok = unpackRanges(rest); !ok {
			return nil, malformed
		}
	}
	if d := by.check(from, s.hashes.First, rest); d != nil {
		return nil, d
	}
	var marks []mark
	next := uint64(s.hashes.First)
	for ; len(rest) >= tokenPartBytes; rest = rest[tokenPartBytes:] {
		last := binary.BigEndian.Uint32(rest)
		if uint64(last) < next || len(marks) == maxParts {
			return nil, malformed
		}
		at := position{binary.BigEndian.Uint32(rest[4:]), binary.BigEndian.Uint64(rest[8:])}
		marks = append(marks, mark{partition.Range{First: partition.Hash(next), Last: partition.Hash(last)}, at})
		next = uint64(last) + 1
	}
	if len(rest) > 0 || next != uint64(s.hashes.Last)+1 {
		return nil, malformed
	}
	return marks, nil
}
