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

// The one hash in a range deletion's token of format 1 cannot tell a parent from its second child.
// Taken for that child's, the parent's token would skip the first child. So format 1 names only the
// shards with which a cluster was created, and all others get this one:
//
//	format u8, checksum u32, cluster u64, first and last hash of the shard u32, key
//
// Only routers that know splits see it, because no shard splits while older ones may run.
const (
	splitTokenFormat = 2
	splitTokenHead   = tokenHead + 8 + 4 + 4

	firstRangeVersion = 1
)

// ResumeToken returns the token of a range deletion that goes on at a key of a shard.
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

// parseResumeToken returns where a range deletion goes on, or nil if it starts over: without a
// token, with one of another cluster, or with one of format 1 whose shard has split.
func parseResumeToken(r *kvpb.DeleteRangeRequest, table *routes.Table) (*parts.Checkpoint, *kvpb.ErrorDetail) {
	if len(r.PageToken) == 0 {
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
