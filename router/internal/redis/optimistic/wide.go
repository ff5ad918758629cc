package optimistic

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
)

// Up to MaxKeys keys, a commit compares each key by itself, even if the key was read by a range scan. So writes to
// other keys in the scanned range cause no conflict. With more keys, a job whose keys all lie in a single one-shard
// namespace becomes wide (X30):
//
//   - The job commits alone, as one request to that shard.
//   - Its commit compares ranges in place of the keys that came from scans.
//   - An absent key that the job only reads therefore needs no entry, and counts against no limit.
//   - The job gets more time. The jobs behind it in its queue wait, even beyond their own deadlines.

// Wide reports whether the current job is wide, which means that it has exceeded MaxKeys in a one-shard namespace.
func (tx *Tx) Wide() bool { return tx.wide }

// widen is called before the attempt first uses a key. At WideAfterKeys keys of one hash, it makes the job wide, so
// that the job validates ranges instead of single keys. It refuses a key of another hash for a job that is wide
// already.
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

// checkWide returns an error if a wide job (one with more than MaxKeys keys) would exceed a limit with the given
// number of keys and size. It ignores the framing of the message, which sendWide measures.
func (tx *Tx) checkWide(keys int, s size) error {
	singles := len(tx.reads) - tx.pages.reads
	switch {
	case keys > MaxWideKeys:
		return tx.TooManyKeys(MaxWideKeys)
	case singles+tx.pages.loaded.Len()+keys+s.writes > command.MaxWideOps:
		return tooLarge{tx.exceeds("has more than %d keys and changes of collections; nothing was written: split it", command.MaxWideOps)}
	case s.commitBytes-tx.pages.readKeyBytes > MaxCommitBytes:
		return tx.tooManyBytes(MaxCommitBytes)
	}
	return nil
}

// wideComparison returns a commit without writes for a wide job (one with more than MaxKeys keys). The commit
// compares the part of each scanned range that the job has used, and each key that was read by itself.
func (tx *Tx) wideComparison() commit {
	c := commit{txn: &kvpb.TxnRequest{NonAtomic: true}, hash: tx.pages.hash, oneHash: true, wide: true, ranges: tx.pages.loaded.Comparisons()}
	for key, e := range tx.entries {
		if r := tx.reads[key]; !e.blind && !r.paged {
			c.txn.Compare = append(c.txn.Compare, Unchanged(e.key, r.GetResponse))
		}
	}
	return c
}

// sendWide sends the commit of a wide job (one with more than MaxKeys keys) as one LargeTxn. The commit needs no
// coordinator, because all its keys have one hash, and so stay in one shard through any split.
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
