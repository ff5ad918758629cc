package optimistic

import (
	"errors"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/write"
)

// The writes of one job to different keys need no order, except around a rename (C28). So a rename takes
// the ops that its source has had so far, and the commit has all renames of a job before its other writes.

// rename is the op that moves a head, after the ops that it needs.
type rename struct {
	writes []*kvpb.TxnOp
	bytes  int
}

// CanRename reports whether a job may use collection.Rename: no shard has refused one recently.
func (tx *Tx) CanRename() bool {
	if tx.runner == nil {
		return false
	}
	until := tx.runner.copiesUntil.Load()
	return until == nil || time.Now().After(*until)
}

// OpWork returns the work (C11) that the job's ops will take in the stores.
func (tx *Tx) OpWork() int { return tx.commitCost.work }

// afterRename returns the entry of a key that has got the head of another. The deletion of that key follows.
func (s *records) afterRename(e entry, c *effect.Change) (entry, error) {
	tx := s.tx
	source, before := tx.entries[string(c.Op.From)], tx.undo[string(c.Op.From)]
	if p := &tx.savepoint; p.open {
		p.entries = append(p.entries, source)
	}
	e.exists, e.typ, e.value, e.tree = true, source.typ, source.value, source.treeID()
	e.expiryMs, e.newExpiry = source.expiryMs, source.newExpiry
	e.change = change{expiry: source.expiry} // a time that passes must not delete the source before it moves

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

// acceptRenames adds the renames of a job that has succeeded to the commit. They stay part of tx.size.
func (tx *Tx) acceptRenames() {
	for _, r := range tx.renames {
		tx.accepted.writes = append(tx.accepted.writes, r.writes...)
		tx.accepted.ops, tx.accepted.renames = true, true
		tx.commitCost.work += r.bytes
	}
	tx.renames = nil
}

// dropRenames keeps only the first renames of the current job.
func (tx *Tx) dropRenames(keep int) {
	for _, r := range tx.renames[keep:] {
		tx.commitBytes -= r.bytes
		tx.writes -= len(r.writes)
	}
	tx.renames = tx.renames[:keep]
}

// copyInstead turns the refusal of a commit with renames into a conflict, after which its jobs copy. A shard
// follows its cluster to a new feature level only after a while.
func (r *Runner) copyInstead(c commit, err error) error {
	refused, ok := errors.AsType[opsRefused](err)
	if !ok || !c.renames || refused == errRolledBack || kvpb.DetailOf(refused.cause).GetReason() != kvpb.Reason_REASON_UNIMPLEMENTED {
		return err
	}
	r.copiesUntil.Store(new(time.Now().Add(confineTime)))
	return &conflict{hash: c.hash}
}
