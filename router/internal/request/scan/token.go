package scan

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// A page token has this format:
//
//	format u8, checksum u32 of the requested range, position
//
// For a scan, the position is the last key returned, and is valid in any cluster. For a range deletion, it is a hash
// that identifies the current shard, followed by the key to resume at. If that shard was created by a split, the
// format in token_split.go is used instead.
//
// Tokens are opaque to clients, and stay valid when a shard's leader or generation changes. The checksum detects a
// token that was issued for a different request.
const (
	tokenFormat = 1
	tokenHead   = 5
)

func token(checksum uint32, position []byte) []byte {
	b := append(make([]byte, 0, tokenHead+len(position)), tokenFormat)
	return append(binary.BigEndian.AppendUint32(b, checksum), position...)
}

// position validates a page token, and returns the part of it that says where to resume.
func position(token []byte, checksum uint32) ([]byte, *kvpb.ErrorDetail) {
	switch {
	case len(token) <= tokenHead || len(token) > tokenHead+4+command.MaxKey+1:
		return nil, kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "the page token has an invalid length of %d bytes: pass it unchanged", len(token))
	case token[0] == splitTokenFormat:
		return nil, foreignToken() // the token belongs to a range deletion
	case token[0] != tokenFormat:
		return nil, kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT,
			"the page token has format %d, this router knows %d: restart without a token", token[0], tokenFormat)
	case binary.BigEndian.Uint32(token[1:]) != checksum:
		return nil, foreignToken()
	}
	return token[tokenHead:], nil
}

// checksum identifies the kind, direction and range of a call, so that a page token from another call can be
// recognized.
func checksum(call byte, reverse bool, parts ...[]byte) uint32 {
	b := []byte{call, 0}
	if reverse {
		b[1] = 1
	}
	for _, part := range parts {
		b = append(binary.AppendUvarint(b, uint64(len(part))), part...)
	}
	return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli))
}

func checksumInOtherLayout(call byte, reverse bool, start, end, prefix []byte) uint32 {
	return checksum(call, reverse, keyspace.InOtherLayout(start), keyspace.InOtherLayout(end), keyspace.InOtherLayout(prefix))
}

// predatesLayout reports whether a range deletion began before its namespace was spread.
func predatesLayout(r *kvpb.DeleteRangeRequest) bool {
	former := checksumInOtherLayout('d', false, r.Start, r.End, r.Prefix)
	return len(r.PageToken) > tokenHead && former != deleteChecksum(r) && binary.BigEndian.Uint32(r.PageToken[1:]) == former
}

func scanChecksum(r *kvpb.ScanRequest) uint32 {
	return checksum('s', r.Reverse, r.Start, r.End, r.Prefix)
}

func scanToken(r *kvpb.ScanRequest, last []byte) []byte { return token(scanChecksum(r), last) }

// lastKey returns the key in a scan's page token, which is the last key of the previous page.
func lastKey(r *kvpb.ScanRequest) ([]byte, *kvpb.ErrorDetail) {
	last, d := position(r.PageToken, scanChecksum(r))
	if d != nil {
		// The order of keys is the same in both layouts of a namespace, so a scan goes on after it was spread.
		if former, foreign := position(r.PageToken, checksumInOtherLayout('s', r.Reverse, r.Start, r.End, r.Prefix)); foreign == nil {
			last, d = keyspace.InOtherLayout(former), nil
		}
	}
	start, end := bounds(r.Prefix, r.Start, r.End)
	if d == nil && !keyspace.Between(start, end).Contains(last) {
		return nil, damagedToken()
	}
	return last, d
}

func foreignToken() *kvpb.ErrorDetail {
	return kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "the page token belongs to another range or direction, or is damaged")
}

func damagedToken() *kvpb.ErrorDetail {
	return kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "the page token is damaged: restart without a token")
}

// resumeHash returns the hash that identifies both a shard and its cluster in the page token of a range deletion.
//
// A token says that all shards with lower hashes are done. If another cluster accepted the token, the deletion would
// skip keys there. So the cluster ID determines which hash of the shard's range is used. A range has at least 2^20
// hashes, so two clusters almost never use the same one.
func resumeHash(cluster ident.ClusterID, shard partition.Range) partition.Hash {
	return shard.Last - partition.Hash(uint64(cluster)%max(1, uint64(shard.Last-shard.First)))
}

func deleteChecksum(r *kvpb.DeleteRangeRequest) uint32 {
	return checksum('d', false, r.Start, r.End, r.Prefix)
}

func deleteToken(r *kvpb.DeleteRangeRequest, hash partition.Hash, key []byte) []byte {
	return token(deleteChecksum(r), append(binary.BigEndian.AppendUint32(nil, uint32(hash)), key...))
}

// deletedTo returns the hash and the key at which a range deletion resumes, according to its token.
func deletedTo(r *kvpb.DeleteRangeRequest) (hash partition.Hash, key []byte, d *kvpb.ErrorDetail) {
	at, d := position(r.PageToken, deleteChecksum(r))
	start, _ := bounds(r.Prefix, r.Start, r.End)
	if d == nil && (len(at) < 4 || bytes.Compare(at[4:], start) < 0) {
		d = damagedToken()
	}
	if d != nil {
		return 0, nil, d
	}
	return partition.Hash(binary.BigEndian.Uint32(at)), at[4:], nil
}
