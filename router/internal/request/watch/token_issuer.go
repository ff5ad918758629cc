package watch

import (
	"encoding/binary"
	"hash"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// issuer stamps the resume tokens of a watch, and refuses tokens that it would not have issued (F22).
//
// A shard's change history may still hold the changes of a removed namespace, and a client can write any position
// into a token. So for a user of a namespace, a token has a signature in place of the cluster's ID. Such a user can
// only resume from a position that a watch of the same namespace has reached.
//
// It is not safe for concurrent use.
type issuer struct {
	cluster ident.ClusterID
	mac     hash.Hash // signs the tokens; nil if they are not signed (see guard.Reading.NamespaceMAC)
	scratch []byte
}

// markFor returns the field that follows the format byte of a token: the cluster's ID, or a signature. The argument
// first is the watch's lowest hash. The signature must cover that hash too, because a token names only the last hash
// of each range. Otherwise the position for one key could be presented as the position for all lower hashes.
func (i *issuer) markFor(first partition.Hash, ranges []byte) uint64 {
	if i.mac == nil {
		return uint64(i.cluster)
	}
	i.scratch = binary.BigEndian.AppendUint64(i.scratch[:0], uint64(i.cluster))
	i.scratch = binary.BigEndian.AppendUint32(i.scratch, uint32(first))
	i.mac.Reset()
	i.mac.Write(i.scratch)
	i.mac.Write(ranges)
	i.scratch = i.mac.Sum(i.scratch[:0])
	return binary.BigEndian.Uint64(i.scratch)
}

// sign writes the result of markFor into an unpacked token that is complete except for its checksum.
func (i *issuer) sign(first partition.Hash, token []byte) {
	binary.BigEndian.PutUint64(token[1:], i.markFor(first, token[tokenHeadBytes:]))
}

func (i *issuer) check(from ident.ClusterID, first partition.Hash, ranges []byte) *kvpb.ErrorDetail {
	const remedy = "watch again without the token, with the state first"
	switch {
	case uint64(from) == i.markFor(first, ranges):
		return nil
	case i.mac != nil:
		return kvpb.Detail(kvpb.Reason_REASON_HISTORY_GONE, "the resume token was not issued to a user of this namespace: %s", remedy)
	}
	return kvpb.Detail(kvpb.Reason_REASON_HISTORY_GONE, "the resume token is of cluster %v or of a namespace, and this is cluster %v: %s", from, i.cluster, remedy)
}
