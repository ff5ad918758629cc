package eval

import (
	"encoding/binary"
	"time"

	"github.com/miruvor/miruvor/proto/relaypb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/pubsub"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// AnnounceClaim asks all routers to hold back their writes to some keys and partition hashes, so that a job which
// keeps losing conflicts can commit.
//
// The message uses these fields:
//   - Hash holds the first partition hash.
//   - Payload holds an 8-byte digest of each key, followed by the other hashes of 4 bytes each.
//   - Cursor holds the number of digests.
func AnnounceClaim(mesh *pubsub.Mesh, c optimistic.Claim) {
	op := &relaypb.Op{
		Verb: relaypb.Verb_VERB_CLAIM_TURN, Name: []byte(c.ID), Hash: uint32(c.Hashes[0]),
		DurationUs: c.For.Microseconds(), Cursor: uint64(len(c.Keys)),
		ClaimedScope: []byte(c.Scope), ClaimedPrefix: []byte(c.Prefix),
	}
	for _, key := range c.Keys {
		op.Payload = binary.LittleEndian.AppendUint64(op.Payload, uint64(key))
	}
	for _, hash := range c.Hashes[1:] {
		op.Payload = binary.LittleEndian.AppendUint32(op.Payload, uint32(hash))
	}
	mesh.Do(op)
}

// claimOf decodes a claim from the message that a router has sent with AnnounceClaim.
func claimOf(op *relaypb.Op) optimistic.Claim {
	c := optimistic.Claim{Hashes: []partition.Hash{partition.Hash(op.Hash)}, ID: string(op.Name), For: time.Duration(op.DurationUs) * time.Microsecond}
	c.Scope, c.Prefix = command.FreezeScope(op.ClaimedScope), string(op.ClaimedPrefix)
	rest := op.Payload
	for ; len(rest) >= 8 && uint64(len(c.Keys)) < op.Cursor; rest = rest[8:] {
		c.Keys = append(c.Keys, optimistic.Fingerprint(binary.LittleEndian.Uint64(rest)))
	}
	for ; len(rest) >= 4; rest = rest[4:] {
		c.Hashes = append(c.Hashes, partition.Hash(binary.LittleEndian.Uint32(rest)))
	}
	return c
}

// ServeOnlyClaims returns the handler for messages from other routers, on a router without a Redis port. Such a
// router has no Evaluator, but its writes must still wait for the claims of other routers.
func ServeOnlyClaims(claims *optimistic.Claims) pubsub.Handler {
	return func(op *relaypb.Op) *relaypb.Result {
		if op.Verb == relaypb.Verb_VERB_CLAIM_TURN {
			claims.Accept(claimOf(op))
		}
		return &relaypb.Result{}
	}
}
