package sim

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// pushInPieces fills a call with several pushes to one queue, which travel as the commit of a large job does (X34).
// The checker then finds any push that is missing or repeated. Sometimes the call compares a version, or ends with a
// write that rolls it back.
func (x *collections) pushInPieces(c *bankCall, k collectionKey) {
	if x.bank == nil || x.length(k) >= longQueue {
		x.useQueue(c, k)
		return
	}
	c.kind, c.inPieces, c.txn.NonAtomic = transaction, true, false
	isAt := func(version uint64) *kvpb.Condition {
		return &kvpb.Condition{Is: &kvpb.Condition_Version{Version: version}}
	}
	if head := x.newest(k.name); !head.deleted && x.odds(0.3) {
		c.txn.Compare = []*kvpb.Compare{{Key: []byte(k.name), Condition: isAt(head.version)}}
	}
	for range 2 + x.rng.IntN(3) {
		x.addOp(c, k.name, x.adding(c, k.typ, pick(x.World, 1, 3), 300))
	}
	if x.odds(0.2) {
		put := &kvpb.PutRequest{Key: []byte(k.name), Condition: isAt(1<<63 - 1)}
		c.txn.ThenOps = append(c.txn.ThenOps, write.ToTxn(&kvpb.Request{Call: &kvpb.Request_Put{Put: put}}))
	}
}

func (r *router) serveInPieces(c *bankCall, respond func(*kvpb.Response)) {
	r.sendPieces(c, slices.Collect(write.Pieces(&kvpb.LargeTxnRequest{Txn: c.txn}, r.bank.rng.Uint64(), 0)), respond)
}

// sendPieces sometimes pauses between two pieces, so that splits, power failures and the end of an upload's time fall
// there.
func (r *router) sendPieces(c *bankCall, pieces []*kvpb.Request, respond func(*kvpb.Response)) {
	b, step := r.bank, r.stepFor(pieces[0])
	step.Hash = partition.Of(write.TxnKey(c.txn))
	r.launch(&flight{step: step, call: c, respond: func(response *kvpb.Response) {
		switch got := response.GetLargeTxn().GetTxn(); {
		case len(pieces) > 1 && got.GetSucceeded():
			pause := Time(0)
			if b.odds(0.1) {
				pause = b.between(millisecond, 400*millisecond)
			}
			r.after(pause, func() { r.sendPieces(c, pieces[1:], respond) })
		case got != nil:
			if got.Succeeded && got.Applied {
				b.collections.counts.InPieces++
			}
			respond(&kvpb.Response{Answer: &kvpb.Response_Txn{Txn: got}})
		default:
			respond(response)
		}
	}})
}
