package optimistic

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/write"
)

// The order of one job's writes to different keys matters only around the rename of a collection (C28). The job's
// earlier ops on the source key must precede the rename, so they are stored together with it. The commit lists all
// renames of a job before the job's other writes.

// rename is the part of a commit that moves a collection to another key.
type rename struct {
	// writes holds the job's earlier ops on the source key, followed by the rename op.
	writes []*kvpb.TxnOp
	// bytes is the size that the rename's writes take in the commit.
	bytes int
}

// afterRename returns the entry of the target key of a rename, and records the rename for the commit. The evaluator
// deletes the source key afterwards.
func (s *records) afterRename(e entry, c *effect.Change) (entry, error) {
	tx := s.tx
	source, before := tx.entries[string(c.Op.From)], tx.undo[string(c.Op.From)]
	if p := &tx.savepoint; p.open {
		p.entries = append(p.entries, source)
	}
	e.exists, e.typ, e.value, e.tree = true, source.typ, source.value, source.treeID()
	e.expiryMs, e.newExpiry = source.expiryMs, source.newExpiry
	// If the job has given the source a new expiry, the commit sets that expiry on the target instead. Set on the
	// source, the expiry could delete the key before the rename.
	e.change = change{expiry: source.expiry}

	r := rename{bytes: source.opBytes + len(source.key) + len(e.key) + len(c.Op.Encoded)}
	if len(source.ops) > 0 {
		condition := conditionAfter(&before, &source.change)
		source.expiry = nil
		r.writes = source.appendOps(nil, condition)
	}
	r.writes = append(r.writes, write.ToTxn(write.OpWrite(e.key, c.Op.Encoded, c.Op.Reply.Checksum())))
	source.change = change{}
	if err := tx.store(source); err != nil {
		return e, err
	}
	tx.renames = append(tx.renames, r)
	tx.commitBytes += r.bytes
	tx.writes += len(r.writes)
	return e, nil
}

// acceptRenames adds the renames of the current job, which has succeeded, to the commit. They continue to count in
// tx.size.
func (tx *Tx) acceptRenames() {
	for _, r := range tx.renames {
		tx.accepted.writes = append(tx.accepted.writes, r.writes...)
		tx.accepted.ops, tx.accepted.renames = true, true
		tx.commitCost.work += r.bytes
	}
	tx.renames = nil
}

// dropRenames discards tx.renames[keep:], the latest renames of the current job.
func (tx *Tx) dropRenames(keep int) {
	for _, r := range tx.renames[keep:] {
		tx.commitBytes -= r.bytes
		tx.writes -= len(r.writes)
	}
	tx.renames = tx.renames[:keep]
}
