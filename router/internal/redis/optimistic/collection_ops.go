package optimistic

import (
	"errors"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/write"
)

// To change a collection, a commit sends the jobs' ops instead of the resulting data (C15). The shard runs those ops
// with the same code as the router, on the same version of the collection. So the replies should be identical. To
// verify that, the shard compares each reply with a checksum from the router.

// sentOp is an op on a collection in the form in which the commit sends it.
type sentOp struct {
	encoded []byte
	// checksum is the checksum of the reply that the router got when it ran the op. The shard runs the op again at
	// the commit, and verifies that it gets the same reply.
	checksum uint64
	// work estimates how many bytes the shard will process to execute the op (C11).
	work int
	// patches replaces encoded for the edits of a string, which grow until the job ends.
	patches []collection.Patch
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
	sent := sentOp{encoded: collection.AppendOp(nil, &op), checksum: c.Op.Reply.Checksum(), work: c.Op.Work}
	if len(sent.encoded) > command.MaxValue && collection.IsLargeEdit(sent.encoded) {
		s.tx.large.editsLong = true
	}
	extendsString := c.Op.Created && op.Code.OnString() && e.exists
	if extendsString && e.hasUnsentValue() {
		e.putByOp()
	}
	// Record the op for the commit. The undo log may hold an older copy of e.ops with the same backing array.
	// Appending is still safe, because the older slice ends before the new element.
	e.ops = append(e.ops, sent)
	e.opBytes += len(e.key) + len(sent.encoded)
	e.exists = !c.Deleted
	e.typ = c.Record.Type
	e.value = c.Record.Value
	e.derivation = e.derivation.with(sent.encoded)
	if c.Deleted || c.Op.Created {
		e.derivation = nil
	}
	if c.Deleted || (c.Op.Created && !extendsString) {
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
		request := write.OpWrite(e.key, op.bytes(), op.checksum)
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

// errRolledBack means that a shard has rolled back a commit although all version checks passed. There are two
// possible causes:
//   - An op gave a different reply in the shard than in the router.
//   - One job made a key expire, but another job in the same commit needed that key to exist.
//
// The message mentions only the first cause. A client sees the error only after its job has been tried alone, which
// rules out the second cause.
var errRolledBack = opsRefused{kvpb.Errorf(kvpb.Reason_REASON_UNIMPLEMENTED,
	"a store got another result than this router for a command on a collection; nothing was written: run one release on all routers and stores")}

// checkWork refuses a commit whose ops would process more bytes than a shard allows (C11). Without this early check,
// every replica would execute the commit only to roll it back.
//
// A commit with several partition hashes is not checked. Its ops may be spread over several shards, each with its own
// limit.
func (c *commit) checkWork() error {
	if !c.oneHash || c.opWork <= c.maxWork() {
		return nil
	}
	return opsRefused{errTooMuchWork(int64(c.maxWork()))}
}

// maxWork returns the shard's limit for a commit that is not sent in pieces.
func (c *commit) maxWork() int {
	if len(c.ranges) > 0 {
		return command.MaxWideWork
	}
	return command.MaxOutput
}

func errTooMuchWork(limit int64) error {
	return kvpb.Error(redislimit.Work.Detail(
		"the command would work on more than %d bytes of collections and strings, counting the zeros before an offset; nothing was written: "+
			"change fewer elements or keys at once", limit))
}

// refusesOps reports whether a commit may have been refused because of one job's ops on collections. The round's
// other jobs could then succeed without that job.
func refusesOps(d *kvpb.ErrorDetail) bool {
	switch d.GetReason() {
	case kvpb.Reason_REASON_TOO_LARGE, kvpb.Reason_REASON_UNIMPLEMENTED, kvpb.Reason_REASON_INVALID_ARGUMENT:
		return d.Kind == kvpb.Kind_KIND_REFUSED
	}
	return false
}

// separateJobs decides whether the jobs of a failed commit should be retried one by one. If so, it marks each job to
// commit alone, and returns true. Separate commits help if only some jobs may be at fault (X43):
//   - The shard has refused an op or a condition (opsRefused), or the size of the commit.
//   - The disks are full, or the cluster is read-only. A job that only deletes, or only reads, can still succeed.
func (r *round) separateJobs(err error) (separated bool) {
	if err == nil || len(r.jobs) < 2 {
		return false
	}
	_, refused := errors.AsType[opsRefused](err)
	d := kvpb.DetailOf(err)
	switch d.GetReason() {
	case kvpb.Reason_REASON_TOO_LARGE, kvpb.Reason_REASON_QUOTA_EXCEEDED, kvpb.Reason_REASON_READ_ONLY:
		refused = refused || d.Kind == kvpb.Kind_KIND_REFUSED
	}
	if !refused {
		return false
	}
	for _, j := range r.jobs {
		j.alone = true
	}
	return true
}
