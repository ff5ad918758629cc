package optimistic

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
)

// Up to MaxKeys, a commit compares each key by itself, however it was read. So writes to the keys in between
// cause no conflict. Beyond that, a job whose keys lie in one namespace of one shard becomes wide (X30):
//
//   - It commits alone, as one request for that shard.
//   - The commit compares ranges in place of the keys that pages have answered for.
//   - An absent key that it only reads therefore needs no entry, and counts against no limit.
//   - It gets more time. The jobs behind it in its queue wait, even beyond their own deadlines.

// Wide reports whether the current job is wide.
func (tx *Tx) Wide() bool { return tx.wide }

// widen precedes the first use of a key. It makes the job wide if that is due and possible.
func (tx *Tx) widen(e *entry) error {
	if tx.wide && e.hash != tx.pages.hash {
		return tx.TooManyKeys(MaxKeys)
	}
	if tx.wide || len(tx.entries) != tx.runner.config.WideAfterKeys || tx.limit != largeTx || !tx.pages.open(tx, e.key) {
		return nil
	}
	for _, other := range tx.entries {
		if other.hash != e.hash {
			return nil
		}
	}
	tx.job.extendDeadline()
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.wide = true
	tx.lastStart, tx.deadline = tx.job.lastStart(), tx.job.Deadline
	return nil
}

// checkWide is check for a wide job. It leaves out the framing, which sendWide measures.
func (tx *Tx) checkWide(keys int, s size) error {
	singles := len(tx.reads) - tx.pages.taken
	switch {
	case keys > MaxWideKeys:
		return tx.TooManyKeys(MaxWideKeys)
	case singles+len(tx.pages.sorted)+keys+s.writes > command.MaxWideOps:
		return tooLarge{tx.exceeds("has more than %d keys and changes of collections; nothing was written: split it", command.MaxWideOps)}
	case s.commitBytes-tx.pages.takenKeyBytes > MaxCommitBytes:
		return tx.tooManyBytes(MaxCommitBytes)
	}
	return nil
}

// wideComparison is comparison for a wide job.
func (tx *Tx) wideComparison() commit {
	c := commit{txn: &kvpb.TxnRequest{NonAtomic: true}, hash: tx.pages.hash, oneHash: true, wide: true, ranges: tx.pages.comparisons()}
	for key, e := range tx.entries {
		if r := tx.reads[key]; !e.blind && !r.paged {
			c.txn.Compare = append(c.txn.Compare, Unchanged(e.key, r.GetResponse))
		}
	}
	return c
}

// sendWide needs no coordinator, because a request of one hash follows its keys through any split.
func (r *Runner) sendWide(c commit, o transact.Options) (*kvpb.Response, error) {
	large := &kvpb.LargeTxnRequest{Txn: c.txn, Ranges: c.ranges, Quiet: true}
	if large.SizeVT() > command.MaxBatchBytes {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_TOO_LARGE,
			"the keys and writes of the command take more than %d bytes; nothing was written: use fewer keys at once", command.MaxBatchBytes)
	}
	response := r.call(&kvpb.Request{Call: &kvpb.Request_LargeTxn{LargeTxn: large}}, o)
	if got := response.GetLargeTxn(); got != nil {
		response = &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: got.Txn}}
	}
	return response, c.errorOfTxn(response)
}
