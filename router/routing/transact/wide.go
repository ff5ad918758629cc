package transact

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/write"
	"github.com/miruvor/miruvor/shard/write/layout"
)

// A wide transaction has more keys or bytes than X16 allows, and takes the same steps as any other. Its stores need
// seconds for them, so its attempt has more time, and no router aborts it early (X51).

// limitOf returns the time of one attempt.
func (c *Coordinator) limitOf(wide bool) time.Duration {
	if wide {
		return wideTimes * c.config.Limit
	}
	return c.config.Limit
}

// spares reports whether a part of this age belongs to a wide attempt that still has time.
func (c *Coordinator) spares(a *kvpb.TxnAttempt, ageMs uint64) bool {
	return write.AttemptOf(a).ID.IsWide() && ageMs < uint64(c.limitOf(true).Milliseconds())
}

// widenForRanges makes the attempts wide once the copies of the ranges are large, which a split may cause.
func (t *Txn) widenForRanges() {
	if t.hasRanges && !t.wideParts {
		t.wideParts = layout.FanOutOf(t.call.Request.GetTxn(), len(t.table.Routes())).IsWide()
	}
}

// forShard returns the form in which a shard gets its part of the transaction, or refuses a part that is too large.
func (t *Txn) forShard(part *kvpb.TxnRequest) (*kvpb.TxnRequest, *kvpb.ErrorDetail) {
	if !t.call.Wide {
		// A range allows more work in its shard. The transaction's other shards must allow as much.
		if t.hasRanges && slices.ContainsFunc(part.ThenOps, editsString) {
			return write.AsWidePart(part), nil
		}
		return part, nil
	}
	if t.wideParts {
		part = write.AsWidePart(part)
	}
	return part, write.CheckWidePart(part)
}

func editsString(op *kvpb.TxnOp) bool {
	return op.GetWrite().GetAppend() != nil || op.GetWrite().GetSetRange() != nil
}
