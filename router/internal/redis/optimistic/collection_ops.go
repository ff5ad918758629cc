package optimistic

import (
	"errors"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/write"
)

// To change a collection, a commit sends the ops that the jobs have run, and not the resulting data (C15). The shard
// runs those ops again, with the same code and on the same version of the collection. So it gets the same replies as
// the router did, which it verifies with a checksum of each reply.

// sentOp is an op on a collection in the form in which the commit sends it.
type sentOp struct {
	encoded []byte
	// checksum is the checksum of the reply that the router got when it ran the op. The shard runs the op again at
	// the commit, and verifies that it gets the same reply.
	checksum uint64
	// work estimates how many bytes the shard will process to execute the op (C11).
	work int
}

// afterOp returns the state of a key after an op has changed its collection. It also records the op for the commit.
func (s *records) afterOp(e entry, c *effect.Change) (entry, error) {
	if c.Op.From != nil {
		return s.afterRename(e, c)
	}
	op, err := collection.ParseOp(c.Op.Encoded)
	if err != nil {
		return e, err
	}
	// Give the op its timestamp now, instead of leaving that to the shard. XADD derives stream IDs from the
	// timestamp, and at the commit the shard must generate the same IDs that the job has already seen.
	if op.Time == 0 {
		op.Time = s.Now()
	}
	sent := sentOp{collection.AppendOp(nil, &op), c.Op.Reply.Checksum(), c.Op.Work}
	// e.ops need not be cloned before this append. An entry that was saved for a rollback may share the backing
	// array, but its slice is shorter and does not see the new op.
	e.ops = append(e.ops, sent)
	e.opBytes += len(e.key) + len(sent.encoded)
	e.exists = !c.Deleted
	e.typ = c.Record.Type
	e.value = c.Record.Value
	if c.Deleted || c.Op.Created {
		e.expiryMs = 0
		e.newExpiry, e.expiry = nil, nil
	}
	if c.Op.Created {
		e.tree = s.tx.nodes.newTree()
	}
	s.tx.nodes.apply(e.treeID(), &c.Op.Changes, s.tx.savepoint.nodes)
	return e, nil
}

// appendOps appends the writes that commit a job's ops on this key's collection. The given condition, if any, is
// attached to the first op.
//
// A new expiry is written last. Otherwise an expiry time in the past would delete the collection before the ops had
// run on it.
func (e *entry) appendOps(writes []*kvpb.TxnOp, condition *kvpb.Condition) []*kvpb.TxnOp {
	if e.newValue {
		remove := write.Write{Op: command.Delete, Key: e.key}
		writes = append(writes, write.ToTxn(remove.Request()))
	}
	for _, op := range e.ops {
		request := write.OpWrite(e.key, op.encoded, op.checksum)
		request.GetGeneric().Condition = condition
		condition = nil
		writes = append(writes, write.ToTxn(request))
	}
	if e.exists && e.expiry != nil {
		expire := write.Write{Op: command.Expire, Key: e.key, Expiry: e.expiry}
		writes = append(writes, write.ToTxn(expire.Request()))
	}
	return writes
}

// opsRefused is the error of a commit that had no effect because an op on a collection was refused, or a write's
// condition failed. The cause may lie in just one of the round's jobs.
type opsRefused struct{ cause error }

func (e opsRefused) Error() string { return e.cause.Error() }

func (e opsRefused) Unwrap() error { return e.cause }

// errRolledBack means that a shard has rolled back a commit although all version checks passed. There are two causes:
//   - An op gave a different reply in the shard than in the router.
//   - One job set an expiry time that has passed, and a later job's write needed that key to exist.
//
// After this error each job is retried alone. The second cause takes two jobs, so it never reaches a client. That is
// why the message names only the first.
var errRolledBack = opsRefused{kvpb.Errorf(kvpb.Reason_REASON_UNIMPLEMENTED,
	"a store got another result than this router for a command on a collection; nothing was written: run one release on all routers and stores")}

// checkWork refuses a commit whose ops would process more bytes than a shard allows (C11). Without this early check,
// every replica would execute the commit only to roll it back.
//
// A commit with several partition hashes is not checked. Its ops may be spread over several shards, each with its own
// limit.
func (c *commit) checkWork() error {
	limit := command.MaxOutput
	if c.wide {
		limit = command.MaxWideWork
	}
	if !c.oneHash || c.opWork <= limit {
		return nil
	}
	return opsRefused{kvpb.Errorf(kvpb.Reason_REASON_TOO_LARGE,
		"the command would work on more than %d bytes of collections; nothing was written: change fewer elements at once", limit)}
}

// refusesOps reports whether a commit may have been refused because of one job's ops on collections. The round's
// other jobs could then succeed without that job.
func refusesOps(d *kvpb.ErrorDetail) bool {
	switch d.GetReason() {
	case kvpb.Reason_REASON_TOO_LARGE, kvpb.Reason_REASON_UNIMPLEMENTED, kvpb.Reason_REASON_CROSS_SHARD, kvpb.Reason_REASON_INVALID_ARGUMENT:
		return d.Kind == kvpb.Kind_KIND_REFUSED
	}
	return false
}

// separateJobs is called after a shared commit has failed. If some jobs could succeed without the others, it marks
// every job to commit alone, and returns true. That applies in two cases:
//   - The shard has refused an op or a condition (opsRefused), which may belong to just one job.
//   - The disks are full. A job that only deletes can then still commit.
func (r *round) separateJobs(err error) (separated bool) {
	if err == nil || len(r.jobs) < 2 {
		return false
	}
	_, refused := errors.AsType[opsRefused](err)
	d := kvpb.DetailOf(err)
	full := d.GetKind() == kvpb.Kind_KIND_REFUSED && d.GetReason() == kvpb.Reason_REASON_QUOTA_EXCEEDED
	if !refused && !full {
		return false
	}
	for _, j := range r.jobs {
		j.alone = true
	}
	return true
}
