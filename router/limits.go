package router

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// check rejects a request that no store would accept.
func check(r *kvpb.Request) *kvpb.ErrorDetail {
	switch call := r.Call.(type) {
	case *kvpb.Request_Get:
		return checkKey(call.Get.GetKey())
	case *kvpb.Request_BatchWrite:
		return write.CheckBatch(call.BatchWrite)
	case *kvpb.Request_Txn:
		return write.CheckTxn(call.Txn)
	case nil:
		return kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "the request has no operation")
	}
	if w := write.Of(r); w.Op != 0 {
		return w.Check()
	}
	return kvpb.Detail(kvpb.Reason_REASON_UNIMPLEMENTED, "Stream serves reads and writes of keys; scan and delete ranges with calls of their own")
}

func first(details ...*kvpb.ErrorDetail) *kvpb.ErrorDetail {
	for _, d := range details {
		if d != nil {
			return d
		}
	}
	return nil
}

func checkKey(key []byte) *kvpb.ErrorDetail { return write.Refusal(command.CheckKey(key)) }

// checkRange checks the bounds of a scan or range deletion. The start may be one byte longer
// than a key, to resume after a key of maximum length.
func checkRange(prefix, start, end []byte) *kvpb.ErrorDetail {
	if len(prefix) > 0 && len(start)+len(end) > 0 {
		return kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "a range is either a prefix, or a start and an end")
	}
	for _, bound := range [][]byte{prefix, start[:max(1, len(start))-1], end} {
		if len(bound) > command.MaxKey {
			return kvpb.Detail(kvpb.Reason_REASON_TOO_LARGE,
				"a bound of the range has %d bytes, keys have at most %d", len(bound), command.MaxKey)
		}
	}
	return nil
}

// keyOf returns the routing key, or nil for a request that is pinned to a shard.
func keyOf(r *kvpb.Request) []byte {
	if get := r.GetGet(); get != nil {
		return get.Key
	}
	if txn := r.GetTxn(); txn != nil {
		return write.TxnKey(txn)
	}
	return write.Of(r).Key
}

// writes reports whether applying the request twice could differ from once.
func writes(r *kvpb.Request) bool {
	switch r.Call.(type) {
	case *kvpb.Request_Get, *kvpb.Request_ScanPage:
		return false
	case *kvpb.Request_Txn:
		return write.TxnWrites(r.GetTxn())
	}
	return true
}

// stale reports whether any replica may answer.
func stale(r *kvpb.Request) bool {
	return r.GetGet().GetStale() != nil || r.GetScanPage().GetStale() != nil
}

// fits reports whether an answer is of the kind that was asked for.
func fits(asked *kvpb.Request, got *kvpb.Response) bool {
	switch got.Answer.(type) {
	case *kvpb.Response_Get:
		return asked.GetGet() != nil
	case *kvpb.Response_BatchWrite:
		return asked.GetBatchWrite() != nil && len(got.GetBatchWrite().GetAnswers()) == len(asked.GetBatchWrite().Writes)
	case *kvpb.Response_Txn:
		return asked.GetTxn() != nil && len(got.GetTxn().GetAnswers()) == len(write.Branch(asked.GetTxn(), got.GetTxn()))
	case *kvpb.Response_DeletePage:
		return asked.GetDeletePage() != nil
	case *kvpb.Response_ScanPage:
		return asked.GetScanPage() != nil
	}
	op := write.ResultOf(got).Op
	return op != 0 && op == write.Of(asked).Op
}
