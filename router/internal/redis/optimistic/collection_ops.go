package optimistic

import (
	"errors"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/write"
)

// A commit sends the ops that have changed a collection, and not the changed nodes (C15). The shard starts from the
// version that the round has read and runs the same code, so it gets the same replies. A checksum of each reply
// confirms that.

// sentOp is an op on a collection in the form in which the commit sends it.
type sentOp struct {
	encoded []byte
	// checksum is the checksum of the reply that the op has given in the router.
	checksum uint64
	// work is the work (C11) that the op will cause in the shard.
	work int
}

// afterOp returns the entry that results from an op, and records the op for the commit.
func (s *records) afterOp(e entry, c *effect.Change) (entry, error) {
	if c.Op.From != nil {
		return s.afterRename(e, c)
	}
	op, err := collection.ParseOp(c.Op.Encoded)
	if err != nil {
		return e, err
	}
	// The commit sends the op with the time at which it ran in the router. With the time of the commit, the shard
	// would generate other stream IDs than the job has seen.
	if op.Time == 0 {
		op.Time = s.Now()
	}
	sent := sentOp{collection.AppendOp(nil, &op), c.Op.Reply.Checksum(), c.Op.Work}
	// Appending in place is safe. A copy of the entry that was saved for a rollback may share the array, but its
	// slice ends before the new element.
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

// appendOps appends the writes for a change that has ops. The first op gets the condition. The expiry goes last,
// because an absolute time that passes before the commit would otherwise delete the key between the ops.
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

// opsRefused is the error of a commit that was refused or rolled back because of its ops or conditions. Any single job
// of the round may be the cause.
type opsRefused struct{ cause error }

func (e opsRefused) Error() string { return e.cause.Error() }

func (e opsRefused) Unwrap() error { return e.cause }

// errRolledBack is the error of a commit whose reads were still valid, but in which a write's condition or the
// checksum of an op's reply failed. A client sees this error only after its job has run alone. The writes of a lone
// job have no conditions, so the message assumes a checksum mismatch.
var errRolledBack = opsRefused{kvpb.Errorf(kvpb.Reason_REASON_UNIMPLEMENTED,
	"a store got another result than this router for a command on a collection; nothing was written: run one release on all routers and stores")}

// checkWork refuses a commit whose ops exceed a shard's limit on work (C11). Every replica would execute such a
// commit only to roll it back. The limit is per shard, so a commit with several hashes is not checked: its work may
// be spread over several shards.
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

// refusesOps reports whether an error is a refusal that the ops of a single job may have caused. The other jobs of
// the round could then succeed without that job.
func refusesOps(d *kvpb.ErrorDetail) bool {
	switch d.GetReason() {
	case kvpb.Reason_REASON_TOO_LARGE, kvpb.Reason_REASON_UNIMPLEMENTED, kvpb.Reason_REASON_CROSS_SHARD, kvpb.Reason_REASON_INVALID_ARGUMENT:
		return d.Kind == kvpb.Kind_KIND_REFUSED
	}
	return false
}

// separateJobs handles a shared commit that was refused for its ops. It marks each job to commit alone, so that only
// the job at fault fails, and reports whether it did. It does the same if the disks are full, because a job that only
// deletes can still commit by itself.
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
