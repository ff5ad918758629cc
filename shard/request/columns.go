package request

import (
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/write"
)

// This file has the functions that the table in kinds.go uses, grouped by kind of request.

// Each function below is shared by several rows of the table in kinds.go.

func always(*kvpb.Request) bool                            { return true }
func never(*kvpb.Request) bool                             { return false }
func noCheck(*kvpb.Request) *kvpb.ErrorDetail              { return nil }
func noKey(*kvpb.Request) []byte                           { return nil }
func neverStale(*kvpb.Request) *kvpb.Stale                 { return nil }
func noParts(*kvpb.Request) (all, run int)                 { return 0, 0 }
func alwaysMatches(*kvpb.Request, *kvpb.Response) bool     { return true }
func neverMatches(*kvpb.Request, *kvpb.Response) bool      { return false }
func noValues(*kvpb.Response) int                          { return 0 }
func omitNothing(*kvpb.Response, func() *kvpb.ErrorDetail) {}

func failRead(r *kvpb.Response, why func() *kvpb.ErrorDetail) {
	r.Answer = &kvpb.Response_Error{Error: why()}
}

// The functions for requests of the kind Get.

func checkGet(r *kvpb.Request) *kvpb.ErrorDetail { return write.CheckGet(r.GetGet()) }
func getKey(r *kvpb.Request) []byte              { return r.GetGet().GetKey() }
func getStale(r *kvpb.Request) *kvpb.Stale       { return r.GetGet().GetStale() }
func getValueBytes(r *kvpb.Response) int         { return len(r.GetGet().GetValue()) }

// The functions for requests of the kind Write.

func checkWrite(r *kvpb.Request) *kvpb.ErrorDetail {
	w := write.Of(r)
	return w.Check()
}

// writeKey runs several times for each request, so it spares a put the copying of a whole write.Write.
func writeKey(r *kvpb.Request) []byte {
	if put := r.GetPut(); put != nil {
		return put.Key
	}
	return write.Of(r).Key
}

func writeOnlyDeletes(r *kvpb.Request) bool { return addsNoData(r) }
func writeValueBytes(r *kvpb.Response) int  { return previousBytes(r) }
func previousBytes(a write.Answer) int      { return len(write.ResultOf(a).Previous.GetValue()) }

func writeMatches(r *kvpb.Request, got *kvpb.Response) bool {
	return write.ResultOf(got).Op == write.Of(r).Op
}

func omitPrevious(r *kvpb.Response, _ func() *kvpb.ErrorDetail) {
	write.ResultOf(r).Previous.OmitValue()
}

// The functions for requests of the kind BatchWrite.

func checkBatch(r *kvpb.Request) *kvpb.ErrorDetail { return write.CheckBatch(r.GetBatchWrite()) }

func batchOnlyDeletes(r *kvpb.Request) bool {
	return !slices.ContainsFunc(r.GetBatchWrite().GetWrites(), func(w *kvpb.Write) bool { return !addsNoData(w) })
}

func batchParts(r *kvpb.Request) (all, run int) {
	n := len(r.GetBatchWrite().GetWrites())
	return n, n
}

func batchMatches(r *kvpb.Request, got *kvpb.Response) bool {
	return len(got.GetBatchWrite().GetAnswers()) == len(r.GetBatchWrite().GetWrites())
}

func batchValueBytes(r *kvpb.Response) (n int) {
	for _, a := range r.GetBatchWrite().GetAnswers() {
		n += previousBytes(a)
	}
	return n
}

func omitBatchValues(r *kvpb.Response, _ func() *kvpb.ErrorDetail) {
	for _, a := range r.GetBatchWrite().GetAnswers() {
		write.ResultOf(a).Previous.OmitValue()
	}
}

// The functions for requests of the kind Txn.

func checkTxn(r *kvpb.Request) *kvpb.ErrorDetail { return write.CheckTxn(r.GetTxn()) }
func txnKey(r *kvpb.Request) []byte              { return write.TxnKey(TxnOf(r)) }
func txnWrites(r *kvpb.Request) bool             { return write.TxnWrites(TxnOf(r)) }

func txnOnlyDeletes(r *kvpb.Request) bool {
	t := TxnOf(r)
	return !slices.ContainsFunc(t.GetThenOps(), storesData) && !slices.ContainsFunc(t.GetElseOps(), storesData)
}

func storesData(op *kvpb.TxnOp) bool { return op.GetGet() == nil && !addsNoData(op.GetWrite()) }

func txnParts(r *kvpb.Request) (all, run int) {
	t := TxnOf(r)
	compares := write.CountComparisons(t)
	all = compares + len(t.GetThenOps()) + len(t.GetElseOps())
	run = compares + max(len(t.GetThenOps()), len(t.GetElseOps()))
	return all, run
}

func txnMatches(r *kvpb.Request, got *kvpb.Response) bool {
	return len(got.GetTxn().GetAnswers()) == len(write.Branch(r.GetTxn(), got.GetTxn()))
}

func txnValueBytes(r *kvpb.Response) (n int) {
	for _, a := range txnResponseOf(r).GetAnswers() {
		n += len(a.GetGet().GetValue()) + previousBytes(a.GetWrite())
	}
	return n
}

func omitTxnValues(r *kvpb.Response, why func() *kvpb.ErrorDetail) {
	write.OmitValues(txnResponseOf(r), why())
}

// The functions for requests of the kind ScanPage.

func pageStale(r *kvpb.Request) *kvpb.Stale { return r.GetScanPage().GetStale() }
func pageValueBytes(r *kvpb.Response) int   { return r.GetScanPage().SizeVT() }

// The functions for requests of the kind PinPage.

func pinValueBytes(r *kvpb.Response) int { return r.GetPinPage().SizeVT() }

// The functions for requests of the kind FeedPage.

func feedValueBytes(r *kvpb.Response) int {
	return len(r.GetFeedPage().GetChanges()) + len(r.GetFeedPage().GetValue())
}

// The functions for requests of the kind Counters.

func countersMatch(r *kvpb.Request, got *kvpb.Response) bool {
	counters := got.GetCounters()
	return !counters.GetComplete() || len(counters.GetCounters()) == len(r.GetCounters().GetNamespaces())
}

// etcdReadName labels a Fetch of an etcd's records. Any other Fetch is a step of a transaction, or holds many gets.
const etcdReadName = "etcd_read"

func fetchesFromEtcd(f *kvpb.FetchRequest) bool {
	if len(f.GetKeys()) == 0 {
		return false
	}
	_, _, ok := keyspace.CutEtcd(f.Keys[0])
	return ok
}

func freezeKey(r *kvpb.Request) []byte { return r.GetSetFreeze().GetKey() }
