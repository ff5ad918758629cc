package etcd

import (
	"bytes"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	core "github.com/miruvor/miruvor/shard/etcd"
)

const (
	// txnPartBytes is the memory that a comparison or an operation of a few bytes takes while its Txn runs: its part of the
	// command, its step, its planned read and its response. The listener charges the decoded request.
	txnPartBytes = 640
	// maxTxnScans bounds the ranges that a Txn reads, because each takes round trips of its own.
	maxTxnScans = 4096
)

// txnSize describes a Txn with its nested ones.
type txnSize struct {
	// parts counts the comparisons and operations of all branches.
	parts int
	// ops and scans are the most operations that one run can have, and the most ranges that it can read.
	ops, scans int
	writes     bool
}

func survey(req *pb.TxnRequest) txnSize {
	then, otherwise := surveyBranch(req.GetSuccess()), surveyBranch(req.GetFailure())
	size := txnSize{
		parts: len(req.GetCompare()) + then.parts + otherwise.parts,
		ops:   max(then.ops, otherwise.ops), scans: max(then.scans, otherwise.scans), writes: then.writes || otherwise.writes,
	}
	for _, c := range req.GetCompare() {
		if len(c.RangeEnd) > 0 {
			size.scans++
		}
	}
	return size
}

func surveyBranch(branch []*pb.RequestOp) (sum txnSize) {
	for _, op := range branch {
		one := txnSize{ops: 1, writes: op.GetRequestRange() == nil}
		switch deletion := op.GetRequestDeleteRange(); {
		case op.GetRequestTxn() != nil:
			one = survey(op.GetRequestTxn())
		case len(op.GetRequestRange().GetRangeEnd()) > 0, deletion.GetPrevKv() && len(deletion.RangeEnd) > 0:
			one.scans = 1
		}
		sum = txnSize{sum.parts + 1 + one.parts, sum.ops + one.ops, sum.scans + one.scans, sum.writes || one.writes}
	}
	return sum
}

// lookahead lets maxPrefetchedKeys reads of a Txn share a round trip. It has the single keys that the Txn may still
// read, in the order of the reads.
type lookahead struct{ keys [][]byte }

// prefetch precedes each read. If the reader lacks the entry of a single key, it gets those from that key on instead.
func (l *lookahead) prefetch(r *reader, s core.Span) error {
	isKey := func(key []byte) bool { return bytes.Equal(key, s.Key) }
	if !s.IsPoint() || slices.ContainsFunc(r.prefetched, isKey) {
		return nil
	}
	l.keys = l.keys[slices.IndexFunc(l.keys, isKey):]
	first := r.head
	if err := r.begin(l.keys[:min(len(l.keys), maxPrefetchedKeys)]); err != nil {
		return err
	}
	if r.head.Era != first.Era {
		return errJumped
	}
	// The Txn stays at its revision. Only the horizon is that of the new entries.
	first.Horizon = r.head.Horizon
	r.head = first
	return nil
}
