package write

import (
	"bytes"
	"encoding/binary"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// forwardFormat takes the place of othersFormat in the stored outcome of a forward. The hash of the new home follows.
const forwardFormat = 2

// Forward returns the request that moves a transaction's home to the given hash (X67). It goes to the home that
// [Divide] has chosen, which the attempt must name, and the attempt must serve no other request.
//
// The request is a TxnDecide without keys that is always rolled back. So all that the shard does is to store the hash
// as the outcome of the session's sequence, unless that has an outcome already.
func Forward(a *kvpb.TxnAttempt, s *kvpb.Session, to partition.Hash) *kvpb.Request {
	others := &kvpb.TxnOthers{Refused: true, Results: binary.BigEndian.AppendUint32([]byte{forwardFormat}, uint32(to))}
	m := &kvpb.TxnDecideRequest{Attempt: a, Part: &kvpb.TxnPart{Txn: AsWidePart(&kvpb.TxnRequest{})}, ThenOthers: others, ElseOthers: others}
	return &kvpb.Request{Session: s, Call: &kvpb.Request_TxnDecide{TxnDecide: m}}
}

// ForwardedTo returns the hash of the transaction's home, if the decision shows that an earlier request has moved it.
func ForwardedTo(got *kvpb.TxnDecision) (_ partition.Hash, ok bool) {
	hash, ok := bytes.CutPrefix(got.GetOutcome().GetOthers(), []byte{forwardFormat})
	if !ok || len(hash) != 4 {
		return 0, false
	}
	return partition.Hash(binary.BigEndian.Uint32(hash)), true
}
