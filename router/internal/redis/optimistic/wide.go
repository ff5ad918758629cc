package optimistic

import (
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// A job with many keys reads them by range scans. If it has at most MaxKeys keys, its commit still checks each key
// individually. So writes to other keys in a scanned range cause no conflict.
//
// A job may use more than MaxKeys keys if they all lie in the same one-shard namespace. Such a job is called wide
// (X30):
//
//   - The job commits alone, as one request to that shard.
//   - The commit checks the scanned key ranges for changes, instead of each key in them.
//   - Reading an absent key adds nothing to Tx.entries, and counts against no limit. The range check detects if that
//     key is created.
//   - The job gets more time. Later jobs in its queue wait for it, even beyond their own deadlines.

// widen is called for each new key of the attempt. It decides whether the job becomes "wide", which means that its
// commit checks whole key ranges instead of single keys. A job becomes wide when it exceeds Config.WideAfterKeys
// keys, all in the same one-shard namespace. From then on, widen returns an error for any key with another partition
// hash.
func (tx *Tx) widen(e *entry) error {
	if tx.wide && e.hash != tx.pages.hash {
		return tx.TooManyKeys(MaxKeys)
	}
	if tx.wide || len(tx.entries) != tx.runner.config.WideAfterKeys || tx.limit != largeTx || !tx.pages.open(tx, e.key) {
		return nil
	}
	if !tx.hasOnlyHash(e.hash) {
		return nil
	}
	tx.extendDeadline()
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.wide = true
	return nil
}

func (tx *Tx) hasOnlyHash(hash partition.Hash) bool {
	for _, e := range tx.entries {
		if e.hash != hash {
			return false
		}
	}
	return true
}

func (tx *Tx) wideComparisons() int { return len(tx.reads) - tx.pages.reads + tx.pages.loaded.Len() }

// checkWide returns an error if a wide job exceeds a size limit. It ignores the encoding overhead of the commit
// request. sendWide checks the encoded size later.
func (tx *Tx) checkWide(keys int, s size) error {
	switch {
	case keys > MaxWideKeys:
		return tx.TooManyKeys(MaxWideKeys)
	case tx.wideComparisons()+keys+s.writes > command.MaxWideOps:
		return tx.tooManyOps()
	case s.commitBytes-tx.pages.readKeyBytes > MaxCommitBytes:
		return tx.tooManyBytes(MaxCommitBytes)
	}
	return nil
}

// wideComparison returns a commit that only validates the reads of a wide job. Keys that came from range scans are
// checked a whole range at a time. Each key that was read individually gets a version check.
func (tx *Tx) wideComparison() commit {
	c := commit{txn: &kvpb.TxnRequest{NonAtomic: true}, hash: tx.pages.hash, oneHash: true, wide: true, ranges: tx.pages.loaded.Comparisons()}
	for key, e := range tx.entries {
		if r := tx.reads[key]; !e.blind && !r.paged {
			c.txn.Compare = append(c.txn.Compare, Unchanged(e.key, r.GetResponse))
		}
	}
	return c
}

// sendWide sends the commit of a wide job as one LargeTxn. The commit needs no cross-shard transaction, because all its
// keys have one partition hash, and so stay in one shard through any split.
func (r *Runner) sendWide(c commit, o transact.Options) (*kvpb.Response, error) {
	txn := c.asLarge()
	if txn.SizeVT() > command.MaxBatchBytes {
		return nil, kvpb.Error(redislimit.Commit.Detail(
			"the keys and writes of the command take more than %d bytes; nothing was written: use fewer keys at once", command.MaxBatchBytes))
	}
	response := r.callLarge(&kvpb.Request{Call: &kvpb.Request_LargeTxn{LargeTxn: txn}}, o)
	return response, c.errorOfTxn(response)
}

func (c *commit) asLarge() *kvpb.LargeTxnRequest {
	return &kvpb.LargeTxnRequest{Txn: c.txn, Ranges: c.ranges, Quiet: true}
}

// callLarge sends a LargeTxn, and returns its response as that of a Txn.
func (r *Runner) callLarge(request *kvpb.Request, o transact.Options) *kvpb.Response {
	response := r.call(request, o)
	if got := response.GetLargeTxn(); got != nil {
		return &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: got.Txn}}
	}
	return response
}
