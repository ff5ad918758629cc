package transact

import (
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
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

// forShard returns the form in which a shard gets its part of the transaction, or refuses a part that is too large.
func (t *Txn) forShard(part *kvpb.TxnRequest) (*kvpb.TxnRequest, *kvpb.ErrorDetail) {
	if !t.call.Wide {
		return part, nil
	}
	if t.wideParts {
		part = write.AsWidePart(part)
	}
	return part, write.CheckWidePart(part)
}

// lacksWideParts has the reason TOO_LARGE, because smaller transactions work at that shard.
func lacksWideParts(shard uint64) *kvpb.ErrorDetail {
	d := redislimit.Level.Mark(redislimit.Request.Detail(
		"a transaction of more than %d keys or %d MiB needs one {tag}, or feature level %d; nothing was written: %s",
		command.MaxTxnKeys, command.MaxBatchBytes>>20, level.WideParts, level.Remedy))
	d.Shard = shard
	return d
}
