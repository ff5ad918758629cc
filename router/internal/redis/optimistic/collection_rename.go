package optimistic

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/write"
)

// This file commits renames of collections (C28). Normally the order of a job's writes to different keys does not
// matter. But a rename must follow the job's earlier ops on the source key. So the commit lists those ops first, then
// the rename. The job's other writes come after all its renames.

// rename is the part of a commit that moves a collection to another key.
type rename struct {
	from, to []byte
	// writes holds the job's earlier ops on the source key, followed by the rename op.
	writes []*kvpb.TxnOp
	// bytes is the size that the rename's writes take in the commit.
	bytes int
}

// afterRename returns the state of the target key after a collection was renamed to it, and records the rename for
// the commit. It does not delete the source key, because effect.Evaluator does that next.
func (s *records) afterRename(e entry, c *effect.Change) (entry, error) {
	tx := s.tx
	source, before := tx.entries[string(c.Op.From)], tx.undo[string(c.Op.From)]
	if source.typ == collection.String { // the job may have put it, and the commit would lack that write
		return e, kvpb.Errorf(kvpb.Reason_REASON_FAULT, "a job must copy the string %.64q, which has no head to rename", source.key)
	}
	if p := &tx.savepoint; p.open {
		p.entries = append(p.entries, source)
	}
	e.exists, e.typ, e.value, e.tree = true, source.typ, source.value, source.treeID()
	e.derivation = source.derivation
	e.expiryMs, e.newExpiry = source.expiryMs, source.newExpiry
	// Move any new expiry from the source key to the target key, so that the commit sets it after the rename.
	// Otherwise an expiry time that has already passed would delete the source key before it is renamed.
	e.change = change{expiry: source.expiry}

	r := rename{from: source.key, to: e.key, bytes: source.opBytes + len(source.key) + len(e.key) + len(c.Op.Encoded)}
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

// acceptRenames adds the current job's renames to the commit, after the job has succeeded. The renames still count
// towards the size limits while later jobs run.
func (tx *Tx) acceptRenames() {
	for _, r := range tx.renames {
		tx.accepted.writes = append(tx.accepted.writes, r.writes...)
		tx.accepted.ops = true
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
