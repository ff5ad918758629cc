package scan

import (
	"bytes"
	"encoding/binary"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// The page token of a range deletion has two formats. Format 1 identifies the current shard by a single hash, which
// is ambiguous after a split. Suppose that a shard splits into A and B, and the hash in an old token lies in B. If
// the deletion resumed in B, it would skip the rest of A.
//
// So format 1 is used only for a cluster's original shards. Shards that result from a split use format 2:
//
//	format u8, checksum u32, cluster u64, first and last hash of the shard u32, key
const (
	splitTokenFormat = 2
	splitTokenHead   = tokenHead + 8 + 4 + 4

	firstRangeVersion = 1
)

// ResumeToken returns the token with which a range deletion resumes at the given key, in the shard of the given
// route.
func ResumeToken(r *kvpb.DeleteRangeRequest, cluster ident.ClusterID, route *routes.Route, key []byte) []byte {
	if route.Epoch.Version <= firstRangeVersion {
		return deleteToken(r, resumeHash(cluster, route.Range), key)
	}
	b := binary.BigEndian.AppendUint32([]byte{splitTokenFormat}, deleteChecksum(r))
	b = binary.BigEndian.AppendUint64(b, uint64(cluster))
	b = binary.BigEndian.AppendUint32(b, uint32(route.Range.First))
	b = binary.BigEndian.AppendUint32(b, uint32(route.Range.Last))
	return append(b, key...)
}

// parseResumeToken returns the position at which a range deletion resumes. It returns nil if the deletion must start
// over. That happens if there is no token, if the token is from another cluster or layout, or if it names one of the cluster's
// original shards and that shard has since split.
func parseResumeToken(r *kvpb.DeleteRangeRequest, table *routes.Table) (*parts.Checkpoint, *kvpb.ErrorDetail) {
	if len(r.PageToken) == 0 || predatesLayout(r) {
		return nil, nil
	}
	if r.PageToken[0] == splitTokenFormat {
		return parseSplitToken(r, table.Cluster)
	}
	hash, key, d := deletedTo(r)
	if d != nil {
		return nil, d
	}
	route := table.FindHash(hash)
	if route.Epoch.Version > firstRangeVersion || resumeHash(table.Cluster, route.Range) != hash {
		return nil, nil
	}
	return &parts.Checkpoint{Hashes: route.Range, Key: key}, nil
}

func parseSplitToken(r *kvpb.DeleteRangeRequest, cluster ident.ClusterID) (*parts.Checkpoint, *kvpb.ErrorDetail) {
	t := r.PageToken
	if len(t) <= splitTokenHead || len(t) > splitTokenHead+command.MaxKey {
		return nil, damagedToken()
	}
	if binary.BigEndian.Uint32(t[1:]) != deleteChecksum(r) {
		return nil, foreignToken()
	}
	first, last := binary.BigEndian.Uint32(t[tokenHead+8:]), binary.BigEndian.Uint32(t[tokenHead+12:])
	checkpoint := &parts.Checkpoint{Hashes: partition.Range{First: partition.Hash(first), Last: partition.Hash(last)}, Key: t[splitTokenHead:]}
	start, _ := bounds(r.Prefix, r.Start, r.End)
	if last < first || bytes.Compare(checkpoint.Key, start) < 0 {
		return nil, damagedToken()
	}
	if ident.ClusterID(binary.BigEndian.Uint64(t[tokenHead:])) != cluster {
		return nil, nil
	}
	return checkpoint, nil
}
