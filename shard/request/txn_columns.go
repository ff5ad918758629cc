package request

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// This file has the functions that the table in kinds.go uses for transactions, in one shard and over several.

// Hash returns the hash by which to route a transaction step that has no key. The request goes to the shard that owns
// this hash (X11).
func Hash(r *kvpb.Request) (hash partition.Hash, ok bool) {
	switch call := r.Call.(type) {
	case *kvpb.Request_TxnFinish:
		return partition.Hash(call.TxnFinish.GetHash()), true
	case *kvpb.Request_TxnAbort:
		return partition.Hash(call.TxnAbort.GetAttempt().GetHome()), true
	case *kvpb.Request_TxnForget:
		if attempts := call.TxnForget.GetAttempts(); len(attempts) > 0 {
			return partition.Hash(attempts[0].GetHome()), true
		}
	}
	return 0, false
}

// Resolves reports whether a request completes an open transaction. Such a request is exempt from the limits on
// requests in flight. Otherwise the requests that wait for the transaction could use up the limit, and cause a
// deadlock (X8).
func Resolves(r *kvpb.Request) bool { return kinds[KindOf(r)].resolves }

// NeedsSync reports whether a store must delay its response until the request's log entry is durable (X22).
func NeedsSync(r *kvpb.Request) bool { return kinds[KindOf(r)].needsSync }

// TxnOf returns the comparisons and operations in a Txn, LargeTxn, TxnPrepare or TxnDecide, and nil
// for other kinds.
func TxnOf(r *kvpb.Request) *kvpb.TxnRequest {
	switch call := r.Call.(type) {
	case *kvpb.Request_Txn:
		return call.Txn
	case *kvpb.Request_LargeTxn:
		return call.LargeTxn.GetTxn()
	case *kvpb.Request_TxnPrepare:
		return call.TxnPrepare.GetPart().GetTxn()
	case *kvpb.Request_TxnDecide:
		return call.TxnDecide.GetPart().GetTxn()
	}
	return nil
}

// The functions below fill the row for LargeTxn in the table in kinds.go.

func checkLargeTxn(r *kvpb.Request) *kvpb.ErrorDetail { return write.CheckLargeTxn(r.GetLargeTxn()) }

func largeTxnWrites(r *kvpb.Request) bool { return r.GetLargeTxn().GetPiece() != nil || txnWrites(r) }

func largeTxnOnlyDeletes(r *kvpb.Request) bool {
	return r.GetLargeTxn().GetPiece() == nil && txnOnlyDeletes(r)
}

func largeTxnKey(r *kvpb.Request) []byte {
	if piece := r.GetLargeTxn().GetPiece(); piece != nil {
		return piece.Key
	}
	// If the transaction has conditions on key ranges, route it by the start of the first range. It may consist only
	// of such conditions, and then txnKey would find no key.
	if ranges := r.GetLargeTxn().GetRanges(); len(ranges) > 0 {
		return ranges[0].GetFirst()
	}
	return txnKey(r)
}

func largeTxnMatches(r *kvpb.Request, got *kvpb.Response) bool {
	txn, answered := got.GetLargeTxn().GetTxn(), 0
	for _, op := range write.Branch(TxnOf(r), txn) {
		if !r.GetLargeTxn().GetQuiet() || op.GetGet() != nil {
			answered++
		}
	}
	return len(txn.GetAnswers()) == answered
}

func txnResponseOf(r *kvpb.Response) *kvpb.TxnResponse {
	if large := r.GetLargeTxn(); large != nil {
		return large.GetTxn()
	}
	return r.GetTxn()
}

// The functions below fill the rows for TxnPrepare, TxnDecide and TxnAbort in the table in kinds.go.

func prepareValueBytes(r *kvpb.Response) int {
	return branchValueBytes(r.GetTxnPrepare().GetThenBranch()) + branchValueBytes(r.GetTxnPrepare().GetElseBranch())
}

func branchValueBytes(b *kvpb.TxnBranch) (n int) {
	for _, result := range b.GetResults() {
		n += len(result.GetPrevious().GetValue()) + len(result.GetUnchanged().GetPrevious().GetValue()) + len(result.GetText())
	}
	return n
}

func homeBranchOf(r *kvpb.Response) *kvpb.TxnBranch {
	if decision := r.GetTxnAbort(); decision != nil {
		return decision.GetOutcome().GetHome()
	}
	return r.GetTxnDecide().GetOutcome().GetHome()
}

func decisionValueBytes(r *kvpb.Response) int { return branchValueBytes(homeBranchOf(r)) }

func omitDecisionValues(r *kvpb.Response, _ func() *kvpb.ErrorDetail) {
	for _, result := range homeBranchOf(r).GetResults() {
		result.GetPrevious().OmitValue()
	}
}

// The functions for requests of the kind Fetch.

func fetchParts(r *kvpb.Request) (all, run int) {
	n := len(r.GetFetch().GetKeys())
	return n, n
}

func fetchMatches(r *kvpb.Request, got *kvpb.Response) bool {
	if got.GetFetch().GetUnchanged() {
		return r.GetFetch().GetKnownVersion() != 0
	}
	n := len(r.GetFetch().GetKeys())
	return len(got.GetFetch().GetRecords()) == n && len(got.GetFetch().GetStamps()) == n
}

func fetchValueBytes(r *kvpb.Response) (n int) {
	for _, record := range r.GetFetch().GetRecords() {
		n += len(record.GetValue())
	}
	return n
}
