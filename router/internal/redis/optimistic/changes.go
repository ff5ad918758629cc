package optimistic

import (
	"cmp"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// The commit holds the writes of every job, in the order of the jobs (X25). A shard gives each write
// a version and records it as a change, so a watch sees the same as if each job had committed alone.

// change is what the current job has done to a key.
type change struct {
	newValue bool         // what the key held was deleted or overwritten
	expiry   *kvpb.Expiry // nil if the job has kept it
	ops      []sentOp     // that have changed the key since newValue
	opBytes  int
}

func (c *change) empty() bool { return !c.newValue && c.expiry == nil && len(c.ops) == 0 }

// changes are the writes of the jobs that have succeeded.
type changes struct {
	writes  []*kvpb.TxnOp
	ops     bool // some change collections
	renames bool // some rename them
	opWork  int  // of all ops
	// conditional is set if one fails when its key has expired earlier in the commit.
	conditional bool
}

var (
	keepExpiry = &kvpb.Expiry{Is: &kvpb.Expiry_Keep{Keep: true}}
	ifPresent  = &kvpb.Condition{Is: &kvpb.Condition_Present{Present: true}}
)

// accept adds the changes of a job that has succeeded to the commit. They stay part of tx.size.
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

// conditionAfter returns the condition for a change that builds on the key's state. If an earlier job
// has set a time at which the key expires, that time can pass before the commit. The earlier write then
// deletes the key, and this one must not create it again.
func conditionAfter(before *entry, c *change) *kvpb.Condition {
	if replacesAll := c.newValue && (c.expiry != nil || len(c.ops) > 0); replacesAll || before.newExpiry.GetAtMs() == 0 {
		return nil
	}
	return ifPresent
}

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

// write returns one write with the effect of a change without ops.
func (e *entry) write(condition *kvpb.Condition) write.Write {
	switch {
	case !e.exists:
		return write.Write{Op: command.Delete, Key: e.key}
	case !e.newValue: // it fails on an absent key without a condition
		return write.Write{Op: command.Expire, Key: e.key, Expiry: e.expiry}
	}
	return write.Write{Op: command.Put, Key: e.key, Value: e.value, Expiry: cmp.Or(e.expiry, keepExpiry), Condition: condition}
}
