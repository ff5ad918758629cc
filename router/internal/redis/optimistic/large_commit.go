package optimistic

import (
	"math/rand/v2"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// checkOrUsePieces is like Tx.check, but changes to a commit in pieces (X34) or in wide parts (X50) where that lifts
// the limit.
func (tx *Tx) checkOrUsePieces(keys int, s size) error {
	if keys > MaxWideKeys || (keys > tx.limit.keys && !tx.wide) {
		return tx.check(keys, s)
	}
	if !tx.large.inPieces && !tx.large.oversized {
		if tx.check(keys, s) == nil {
			return nil
		}
		if err := tx.Enlarge(); err != nil {
			return err
		}
		tx.large.oversized = true
	}
	switch {
	case keys+s.writes > command.MaxWideOps:
		return tx.tooManyOps()
	case s.commitBytes > MaxLargeBytes:
		return tooLarge{tx.exceeds(redislimit.Commit, "writes more than %d bytes; nothing was written: write less at once", MaxLargeBytes)}
	}
	return nil
}

// needsPieces reports whether a commit must be sent in pieces.
func (tx *Tx) needsPieces(c *commit) bool {
	if !tx.large.on || !c.oneHash {
		return false
	}
	if len(c.txn.ThenOps) == 0 {
		return c.asLarge().SizeVT() > MaxCommitBytes
	}
	return tx.large.inPieces || tx.large.oversized || tx.large.editsLong || tx.commitCost.work > c.maxWork() || c.asLarge().SizeVT() > piecedBytes.Get()
}

// validation is like Tx.comparison, for a commit that is sent without writes. Long keys alone can need pieces.
// It compares the given listings too.
func (tx *Tx) validation(listed listedRanges) commit {
	c := tx.comparison()
	listed.addTo(&c)
	if tx.needsPieces(&c) {
		c.storeBytes = c.asLarge().SizeVT() + len(c.txn.Compare)*storeOpBytes
	}
	return c
}

// storeBytes estimates the memory in which a store applies the commit (X35).
func (tx *Tx) storeBytes(c *commit) int {
	bytes := tx.commitBytes + tx.headBytes + tx.large.opBytes + (len(c.txn.Compare)+len(c.txn.ThenOps))*storeOpBytes
	bytes += tx.large.longPutBytes + tx.large.longPutBytes/collection.PageBytes*2*nodeOverhead
	for _, data := range tx.nodes.changed {
		bytes += nodeOverhead + len(data)
	}
	return bytes
}

// sendPieces sends a commit piece by piece. Only the last piece can write, so any earlier failure is a refusal.
func (r *Runner) sendPieces(c commit, o transact.Options) (*kvpb.Response, error) {
	var response *kvpb.Response
	for request := range write.Pieces(c.asLarge(), rand.Uint64(), uint64(c.storeBytes)) {
		response = r.callLarge(request, o)
		if request.GetLargeTxn().Piece.Last {
			break
		}
		if err := c.errorOfTxn(response); err != nil {
			return nil, asRefusal(err)
		}
		// A new leader has the pieces too, and an election takes less time than another run.
		o.FailFast = false
	}
	return response, c.errorOfTxn(response)
}
