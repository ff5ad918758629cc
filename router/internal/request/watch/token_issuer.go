package watch

import (
	"encoding/binary"
	"hash"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// issuer writes the cluster's ID or a signature into a watch's resume tokens, and checks that ID or signature when a
// client resumes (F22).
//
// The tokens of a namespace's users are signed. Otherwise such a user could forge an old position, and read the
// changes of a removed namespace that had the same name. With the signature, the user can only resume from a position
// that a watch of the current namespace has reached.
//
// An issuer is not safe for concurrent use.
type issuer struct {
	cluster ident.ClusterID
	mac     hash.Hash // signs the tokens; nil if they are not signed (see guard.Reading.NamespaceMAC)
	scratch []byte
}

// markFor returns the signature for a resume token. If tokens are not signed, it returns the cluster's ID instead.
//
// A token stores only the upper end of each hash range. So the watch's lowest hash, "first", is added to the signed
// data. Without it, a signature for the single hash 500 would also be valid for the range 0-500. The format
// is signed too, because the same bytes hold other positions in another.
func (i *issuer) markFor(format byte, first partition.Hash, ranges []byte) uint64 {
	if i.mac == nil {
		return uint64(i.cluster)
	}
	i.scratch = binary.BigEndian.AppendUint64(i.scratch[:0], uint64(i.cluster))
	i.scratch = binary.BigEndian.AppendUint32(i.scratch, uint32(first))
	if format != tokenFormatWithoutIDs {
		i.scratch = append(i.scratch, format)
	}
	i.mac.Reset()
	i.mac.Write(i.scratch)
	i.mac.Write(ranges)
	i.scratch = i.mac.Sum(i.scratch[:0])
	return binary.BigEndian.Uint64(i.scratch)
}

// issue completes a resume token to which all ranges have been appended. It writes a signature into the header, or the
// cluster's ID if tokens are not signed.
func (i *issuer) issue(first partition.Hash, token []byte) []byte {
	token = dropUnusedIDs(token)
	binary.BigEndian.PutUint64(token[1:], i.markFor(token[0], first, token[tokenHeadBytes:]))
	return endToken(token)
}

func (i *issuer) check(from ident.ClusterID, format byte, first partition.Hash, ranges []byte) *kvpb.ErrorDetail {
	switch {
	case uint64(from) == i.markFor(format, first, ranges):
		return nil
	case i.mac != nil:
		return kvpb.Detail(kvpb.Reason_REASON_HISTORY_GONE, "the resume token was not issued to a user of this namespace: %s", startOver)
	}
	return kvpb.Detail(kvpb.Reason_REASON_HISTORY_GONE,
		"the resume token is of cluster %v or of a namespace, and this is cluster %v: %s", from, i.cluster, startOver)
}
