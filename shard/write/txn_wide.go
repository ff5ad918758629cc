package write

import (
	"cmp"
	"slices"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

// A transaction of the Redis listener is wide if it exceeds the limits of CheckLargeTxn. What it does in each shard is
// then bounded by itself (X50).

// CheckRedisTxn refuses a transaction that is incomplete or too large even for a wide one, and reports whether it is
// wide. The coordinator must call CheckWidePart for each shard of a wide transaction.
func CheckRedisTxn(txn *kvpb.TxnRequest) (wide bool, d *kvpb.ErrorDetail) {
	d = CheckLargeTxn(&kvpb.LargeTxnRequest{Txn: txn})
	if d.GetReason() != kvpb.Reason_REASON_TOO_LARGE || len(txn.ElseOps) > 0 {
		return false, d
	}
	if size := txn.SizeVT(); size > command.MaxPiecedBytes {
		return true, redislimit.Request.Detail("the transaction has %d bytes, at most %d are allowed", size, command.MaxPiecedBytes)
	}
	return true, cmp.Or(checkEach("compare", txn.Compare, checkCompare), checkEach("then", txn.ThenOps, checkTxnOp))
}

// CheckWidePart refuses what a wide transaction does in one shard if no log entry can hold it.
func CheckWidePart(part *kvpb.TxnRequest) *kvpb.ErrorDetail {
	const remedy = "nothing was written: write less at once, or give all keys one {tag}"
	if n := countParts(part); n > command.MaxPartOps {
		return redislimit.Commit.Detail(
			"the transaction has %d comparisons and operations for one shard, at most %d are allowed; "+remedy, n, command.MaxPartOps)
	}
	if size := part.SizeVT(); size > command.MaxBatchBytes {
		return redislimit.Commit.Detail("the transaction has %d bytes for one shard, at most %d are allowed; "+remedy, size, command.MaxBatchBytes)
	}
	return nil
}

// noKeys is a range that always holds, and locks nothing.
var noKeys = &kvpb.Compare{Range: &kvpb.RangeCondition{Start: []byte{0}, End: []byte{0}}}

// AsWidePart returns what a shard gets for its part of a wide transaction with several hashes. The result compares a
// range, if only an empty one. That gives it command.MaxWideWork.
func AsWidePart(part *kvpb.TxnRequest) *kvpb.TxnRequest {
	if HasRanges(part) {
		return part
	}
	return &kvpb.TxnRequest{Compare: append(slices.Clip(part.Compare), noKeys), ThenOps: part.ThenOps, NonAtomic: part.NonAtomic, StopAtLimit: part.StopAtLimit}
}
