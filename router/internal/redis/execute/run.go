package execute

import (
	"cmp"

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
	return divisionOf(e.sendRun(c, txn, false))
}

func (e *Executor) readRun(c *Client, txn *kvpb.TxnRequest) (*kvpb.Response, Division) {
	result := e.sendRun(c, txn, true)
	// Fewer keys are more likely to stay unchanged between their two fetches (X12).
	if ReadMetLimit(result.Response) || (result.Refusal() == transact.Busy && len(txn.ThenOps) > maxReadsByShard) {
		return nil, Halves
	}
	return divisionOf(result)
}

func (e *Executor) sendRun(c *Client, txn *kvpb.TxnRequest, onlyReads bool) transact.Result {
	results := make(chan transact.Result, 1)
	o := transact.Options{NoVersions: true, FailFast: true, MaxAborts: maxRunAborts, NoLocks: onlyReads, AnswerBytes: cmp.Or(c.answerBytes, guessedAnswerBytes)}
	e.config.Store.StartTxn(c.Context, txnRequest(txn), o, func(r transact.Result) { results <- r })
	result := <-results
	if answered := result.Response.GetTxn(); answered != nil {
		c.answerBytes = answered.SizeVT() / len(txn.ThenOps)
	}
	return result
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
