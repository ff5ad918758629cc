package optimistic

import (
	"cmp"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// The commit holds the writes of every job, in the order of the jobs (X25). A shard gives each write a version and
// records it as a change, so a watch sees the same events as if each job had committed alone.

// change is the net effect of the current job on one key.
type change struct {
	// newValue is true if the job has deleted or overwritten the key's previous value.
	newValue bool
	// ownsValue is true if nothing else refers to the entry's value, so that the job may edit the value in place
	// (strings.go).
	ownsValue bool
	// expiry is the expiry that the job has set, or nil if the job has not changed the key's expiry.
	expiry *kvpb.Expiry
	// ops are the job's ops on the key's collection, since the job last deleted or overwrote the key.
	ops []sentOp
	// opBytes is the size that the job's ops on this key take in the commit.
	opBytes int
}

func (c *change) empty() bool { return !c.newValue && c.expiry == nil && len(c.ops) == 0 }

// changes collects the writes of the jobs that have succeeded in an attempt.
type changes struct {
	// writes are the operations of the commit, in order.
	writes []*kvpb.TxnOp
	// ops is true if a write changes a collection.
	ops bool
	// renames is true if a write renames a collection.
	renames bool
	// opWork is the work (C11) that the ops on collections will cause in the stores.
	opWork int
	// conditional is true if a write has the condition that its key exists. The function conditionAfter adds that
	// condition.
	conditional bool
}

var (
	keepExpiry = &kvpb.Expiry{Is: &kvpb.Expiry_Keep{Keep: true}}
	ifPresent  = &kvpb.Condition{Is: &kvpb.Condition_Present{Present: true}}
)

// accept adds the changes of the current job, which has succeeded, to the commit. The changes still count in tx.size.
func (tx *Tx) accept() {
	tx.acceptRenames()
	for key, before := range tx.undo {
		e := tx.entries[key]
		if e.change.empty() {
			continue
		}
		tx.commitCost.work += e.size().commitBytes
		tx.accepted.add(&e, conditionAfter(&before, &e.change))
		e.change = change{}
		tx.entries[key] = e
		tx.acceptedKeys++
		tx.commitBytes += len(key)
	}
	tx.job.commitCost = tx.commitCost
}

// conditionAfter returns the condition "the key exists" if a change needs it, and otherwise nil. A change needs it if
// the change builds on the key's previous state, and an earlier job of the round has set an absolute expiry. That
// time can pass before the commit. The earlier write then deletes the key, and this write must fail instead of
// creating the key again.
func conditionAfter(before *entry, c *change) *kvpb.Condition {
	if replacesAll := c.newValue && (c.expiry != nil || len(c.ops) > 0); replacesAll || before.newExpiry.GetAtMs() == 0 {
		return nil
	}
	return ifPresent
}

// add appends the writes for the current job's change of an entry. The condition may be nil.
func (all *changes) add(e *entry, condition *kvpb.Condition) {
	all.conditional = all.conditional || condition != nil
	if len(e.ops) > 0 {
		all.ops = true
		for _, op := range e.ops {
			all.opWork += op.work
		}
		all.writes = e.appendOps(all.writes, condition)
		return
	}
	w := e.write(condition)
	all.writes = append(all.writes, write.ToTxn(w.Request()))
}

// write returns the single write that has the effect of the entry's change. The change must have no ops.
func (e *entry) write(condition *kvpb.Condition) write.Write {
	switch {
	case !e.exists:
		return write.Write{Op: command.Delete, Key: e.key}
	// An Expire needs no condition, because it fails on an absent key anyway.
	case !e.newValue:
		return write.Write{Op: command.Expire, Key: e.key, Expiry: e.expiry}
	}
	return write.Write{Op: command.Put, Key: e.key, Value: e.value, Expiry: cmp.Or(e.expiry, keepExpiry), Condition: condition}
}
