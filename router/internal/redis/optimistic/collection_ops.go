package optimistic

import (
	"errors"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/write"
)

// A commit sends the ops that changed a collection, not its nodes (C15). The shard finds the version
// that the round has read, runs the same code, and so gets the same replies. A checksum of each
// confirms that.

// sentOp is an op as the commit sends it.
type sentOp struct {
	encoded  []byte
	checksum uint64
	work     int // that it will take in the shard
}

// afterOp returns an entry after an op has changed it.
func (s *records) afterOp(e entry, c *effect.Change) (entry, error) {
	if c.Op.From != nil {
		return s.afterRename(e, c)
	}
	op, err := collection.ParseOp(c.Op.Encoded)
	if err != nil {
		return e, err
	}
	if op.Time == 0 {
		op.Time = s.Now() // the time at the commit would give other stream IDs
	}
	sent := sentOp{collection.AppendOp(nil, &op), c.Op.Reply.Checksum(), c.Op.Work}
	e.ops = append(e.ops, sent) // an older entry that shares the array is shorter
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

// appendOps appends the writes of a change with ops, the first of which gets the condition. The expiry
// goes last, or a time that passes before the commit would delete the key under the later ops.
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

// opsRefused is the refusal of a commit with ops or conditions, which any one of its jobs may have caused.
type opsRefused struct{ cause error }

func (e opsRefused) Error() string { return e.cause.Error() }

func (e opsRefused) Unwrap() error { return e.cause }

// errRolledBack reaches only a job that was alone, whose writes have no conditions.
var errRolledBack = opsRefused{kvpb.Errorf(kvpb.Reason_REASON_UNIMPLEMENTED,
	"a store got another result than this router for a command on a collection; nothing was written: run one release on all routers and stores")}

// checkWork refuses a commit that every replica would execute and then roll back for its work (C11). The
// limit holds for each shard, and only the keys of one hash are sure to share one.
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

// refusesOps reports whether smaller commits may succeed where one with ops has failed.
func refusesOps(d *kvpb.ErrorDetail) bool {
	switch d.GetReason() {
	case kvpb.Reason_REASON_TOO_LARGE, kvpb.Reason_REASON_UNIMPLEMENTED, kvpb.Reason_REASON_CROSS_SHARD, kvpb.Reason_REASON_INVALID_ARGUMENT:
		return d.Kind == kvpb.Kind_KIND_REFUSED
	}
	return false
}

// separateJobs lets the jobs of a commit whose ops were refused run again one by one, in their order.
// It does the same if the disks are full, because the jobs that only delete then succeed.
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
