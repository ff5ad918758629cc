package execute

import (
	"context"
	"math"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/write"
)

// Division says how the commands of a pipeline go on after their transaction over shards.
type Division uint8

const (
	// Undivided means that the transaction has succeeded, or may have. Its response is final.
	Undivided Division = iota
	// Halves means that the transaction was too large, so each half of the commands gets its own.
	Halves
	// ByShard means that the commands take no locks, and go to one shard after the other.
	ByShard
)

// RunOverShards executes consecutive commands of a pipeline as one transaction over shards (X28). The Txn has the flag
// NonAtomic and no comparisons. The response is nil unless the division is [Undivided].
//
// The transaction only saves round trips. So it gives up early at locks and at a shard without a leader, and no client
// sees its refusals.
func (e *Executor) RunOverShards(c *Client, txn *kvpb.TxnRequest) (*kvpb.Response, Division) {
	if !write.TxnWrites(txn) {
		return e.readRun(c, txn)
	}
	if request := txnRequest(txn); write.ResultCannotBeKept(request) || editsOf(request).copiedBytes > maxCopiedBytes {
		return nil, Halves
	}
	return divisionOf(e.commitRun(c, txn))
}

func (e *Executor) readRun(c *Client, txn *kvpb.TxnRequest) (*kvpb.Response, Division) {
	var result transact.Result
	alone := c.loneReads > 0
	if alone {
		c.loneReads--
	} else {
		var shared bool
		result, shared = e.sendInGroup(c, txn, true)
		alone = shared && result.Response.GetError() != nil
		if alone {
			c.loneReads = loneReadRuns
		}
	}
	if alone {
		result = e.sendRun(c.Context, txn, true)
	}
	// Fewer keys are more likely to stay unchanged between their two fetches (X12).
	if ReadMetLimit(result.Response) || (result.Refusal() == transact.Busy && len(txn.ThenOps) > maxReadsByShard) {
		return nil, Halves
	}
	return divisionOf(result)
}

// commitRun lets a run try alone if its group is refused for something that another run may have caused. After
// conflicts it does not, because the runs of the group would then abort each other too.
func (e *Executor) commitRun(c *Client, txn *kvpb.TxnRequest) transact.Result {
	if c.Caller.LimitsStorage() { // The connection has sized the run to what its quota allows at once.
		return e.sendRun(c.Context, txn, false)
	}
	result, shared := e.sendInGroup(c, txn, false)
	if why := result.Refusal(); shared && why != transact.NotRefused && why != transact.LockedOut {
		return e.sendRun(c.Context, txn, false)
	}
	return result
}

func (e *Executor) sendInGroup(c *Client, txn *kvpb.TxnRequest, onlyReads bool) (result transact.Result, shared bool) {
	login, _ := c.Caller.LoggedIn()
	result, shared = e.runs.do(laneID{c.Namespace, login, onlyReads}, newRun(txn, onlyReads, c.answerBytes),
		func(all *kvpb.TxnRequest) transact.Result {
			if len(all.ThenOps) == len(txn.ThenOps) {
				return e.sendRun(c.Context, all, onlyReads)
			}
			return e.sendShared(c.Context, all, onlyReads)
		})
	answered := result.Response.GetTxn()
	if answered == nil {
		return result, shared
	}
	c.answerBytes = answered.SizeVT() / len(txn.ThenOps)
	if shared {
		e.config.Sample(c.Caller, txnRequest(txn), result.Response, work.Units(result.Response.Work))
	}
	return result, shared
}

// sendShared returns the extra work in the response. The load statistics would otherwise count the runs of all connections
// for the one that sends them.
func (e *Executor) sendShared(ctx context.Context, txn *kvpb.TxnRequest, onlyReads bool) transact.Result {
	var tally work.Tally
	result := e.sendRun(work.WithTally(ctx, &tally), txn, onlyReads)
	if result.Response.GetTxn() != nil {
		result.Response.Work = uint32(min(tally.Extra(), math.MaxUint32))
	}
	return result
}

func (e *Executor) sendRun(ctx context.Context, txn *kvpb.TxnRequest, onlyReads bool) transact.Result {
	results := make(chan transact.Result, 1)
	o := transact.Options{NoVersions: true, FailFast: true, MaxAborts: maxRunAborts, NoLocks: onlyReads}
	e.config.Store.StartTxn(ctx, txnRequest(txn), o, func(r transact.Result) { results <- r })
	return <-results
}

func divisionOf(result transact.Result) (*kvpb.Response, Division) {
	switch result.Refusal() {
	case transact.NotRefused:
		return result.Response, Undivided
	case transact.TooLarge, transact.ResultNotKept:
		return nil, Halves
	default:
		return nil, ByShard
	}
}

func txnRequest(txn *kvpb.TxnRequest) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}
}
