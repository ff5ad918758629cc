package optimistic

import (
	"cmp"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// The commit holds the writes of every job, in the order of the jobs (X25). A shard gives each write a version and
// records it as a change, so a client that watches the keys sees the same events as if each job had committed alone.

// change is the net effect of the current job on one key.
type change struct {
	// newValue is true if the job has replaced the key's value. Deleting the key counts as replacing its value.
	newValue bool
	// created is true if the job has written the key while it was absent, or had not been read.
	created bool
	// onlyEdited is true if the new value has come from edits of the string that the key held before the job.
	onlyEdited bool
	// ownsValue is true if nothing else refers to the bytes of the key's value, so that the job may edit them in
	// place (strings.go).
	ownsValue bool
	// expiry is the expiry that the job has set, or nil if the job has not changed the key's expiry.
	expiry *kvpb.Expiry
	// ops lists the ops with which the job has changed the key's collection, or patched its string. Deleting or
	// overwriting the key clears the list.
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
	// opWork estimates how many bytes the stores will process to execute the ops on collections (C11).
	opWork int
	// conditional is true if any write in the commit has the condition "the key exists". A write may need this
	// condition if an earlier job of the round has given the key an expiry time. Without it, the write could bring
	// back a key that has just expired.
	conditional bool
}

var (
	keepExpiry = &kvpb.Expiry{Is: &kvpb.Expiry_Keep{Keep: true}}
	ifPresent  = &kvpb.Condition{Is: &kvpb.Condition_Present{Present: true}}
)

// accept adds the current job's changes to the commit, after the job has succeeded. The changes still count towards
// the size limits while later jobs run.
func (tx *Tx) accept() {
	tx.acceptRenames()
	for key, before := range tx.undo {
		e := tx.entries[key]
		if e.change.empty() {
			continue
		}
		tx.commitCost.work += e.size().commitBytes
		tx.acceptLongPut(&e)
		tx.accepted.add(&e, conditionAfter(&before, &e.change))
		e.change = change{}
		tx.entries[key] = e
		tx.acceptedKeys++
		tx.commitBytes += len(key)
	}
	tx.job.commitCost = tx.commitCost
}

// conditionAfter returns the condition for committing the current job's write of a key. The result is either "the key
// exists" or nil.
//
// Suppose that one job runs EXPIREAT on a key, and a later job of the round runs INCR on it. If the expiry time
// passes before the commit, the first write deletes the key. The second write must then fail, instead of bringing the
// key back. A write that replaces both the value and the expiry needs no condition.
func conditionAfter(before *entry, c *change) *kvpb.Condition {
	if replacesAll := c.newValue && (c.expiry != nil || len(c.ops) > 0); replacesAll || before.newExpiry.GetAtMs() == 0 {
		return nil
	}
	return ifPresent
}

// add appends the writes that commit the current job's change to one key. "condition" is nil, or requires that the
// key still exists when the shard applies the change (see conditionAfter).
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

// write returns the Put, Delete or Expire that commits the job's change to this key. The change must include no ops
// on a collection.
func (e *entry) write(condition *kvpb.Condition) write.Write {
	switch {
	case !e.exists && e.created:
		return write.Write{Op: command.Put, Key: e.key, Expiry: expiredAtOnce}
	case !e.exists:
		return write.Write{Op: command.Delete, Key: e.key}
	// If only the expiry has changed, send an Expire. It needs no "key exists" condition, because an Expire fails on
	// an absent key anyway.
	case !e.newValue:
		return write.Write{Op: command.Expire, Key: e.key, Expiry: e.expiry}
	}
	return write.Write{Op: command.Put, Key: e.key, Value: e.value, Expiry: cmp.Or(e.expiry, keepExpiry), Condition: condition}
}
