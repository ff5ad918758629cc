package optimistic

import (
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// A job may use more than MaxKeys keys, and is then called wide (X30).
//
//   - The job commits alone.
//   - It reads by range scans, and its commit checks the scanned ranges for changes. With fewer keys, a commit checks
//     each key individually, so that writes to other keys in a scanned range cause no conflict.
//   - Reading an absent key from a scan adds nothing to Tx.entries, and counts against no limit. The range check detects
//     if that key is created.
//   - The job gets more time. Later jobs in its queue wait for it, even beyond their own deadlines.

// widen is called for each new key of the attempt. It makes the job wide at the first key beyond Config.WideAfterKeys.
func (tx *Tx) widen(e *entry) {
	if tx.wide || len(tx.entries) != tx.runner.config.WideAfterKeys || tx.limit != largeTx {
		return
	}
	tx.extendDeadline()
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.wide, tx.large.hash = true, e.hash
}

func (tx *Tx) hasOnlyHash(hash partition.Hash) bool {
	for _, e := range tx.entries {
		if e.hash != hash {
			return false
		}
	}
	return true
}

// checkWide returns an error if a wide job exceeds a size limit. It ignores the encoding overhead of the commit
// request. sendWide checks the encoded size later.
func (tx *Tx) checkWide(keys int, s size) error {
	switch {
	case keys > MaxWideKeys:
		return tx.TooManyKeys(MaxWideKeys)
	case keys+s.writes > command.MaxWideOps: // command.MaxPartOps has room for the comparisons
		return tx.tooManyOps()
	case s.commitBytes-tx.pages.readKeyBytes > MaxCommitBytes:
		return tx.tooManyBytes(MaxCommitBytes)
	}
	return nil
}

// wideComparison returns a commit that only validates the reads of a wide job. Keys that came from range scans are
// checked a whole range at a time. Each key that was read individually gets a version check.
func (tx *Tx) wideComparison() commit {
	c := commit{txn: &kvpb.TxnRequest{NonAtomic: true}, hash: tx.large.hash}
	c.oneHash = tx.hasOnlyHash(c.hash) && tx.pages.loaded.UsedOnly(c.hash)
	if c.oneHash && tx.listed.isEmpty() { // A command can have only one kind of range.
		c.wide, c.ranges = true, tx.pages.loaded.Comparisons()
	} else {
		c.txn.Compare = tx.pages.loaded.Conditions()
	}
	for key, e := range tx.entries {
		if r := tx.reads[key]; !e.blind && !r.paged {
			c.txn.Compare = append(c.txn.Compare, Unchanged(e.key, r.GetResponse))
		}
	}
	return c
}

// sendWide sends the commit of a wide job with one partition hash as one LargeTxn. Its keys stay in one shard through
// any split.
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
