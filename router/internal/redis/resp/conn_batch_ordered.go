package resp

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/execute"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// The values of Config.Pipelines.
const (
	// PipelinesConcurrent runs the pipelined commands of different keys at the same time.
	PipelinesConcurrent = "concurrent"
	// PipelinesOrdered lets a connection's commands take effect in the order sent, as Redis does.
	PipelinesOrdered = "ordered"
)

// totalOrder makes a connection's commands take effect in the order sent (X28).
//
// Requests that are in flight together may take effect in any order, because some may be retried. So a batch starts
// only when the previous batch has been answered, and holds only one of the following:
//
//   - Consecutive commands, called a run. They are sent as one Txn, in which an operation can fail without affecting
//     the others. The Txn takes effect at one moment, also over several shards, and at most once however often it is
//     sent. A run that is refused, or seldom changes its shard, is divided (conn_batch_divide.go).
//   - Jobs that pass through the same job queue, which keeps their order; see tagOrder.
//   - Any other command, alone.
//
// Commands that need no store may join any batch. PUBLISH sends its message after all earlier writes have committed.
// By then, later writes of the same batch may have committed too.
//
// A write with an unknown outcome may still take effect at any time, so a later command could overtake it. After such
// a write the connection therefore runs no further command, and closes.
type totalOrder struct {
	on      bool
	shardOf func(key []byte) ident.ShardID
	// ignoresOwnWrites reports whether CLIENT TRACKING has NOLOOP, which needs the version of each write.
	ignoresOwnWrites func() bool
	inDoubt          bool // a write has had an unknown outcome
	// jobInDoubt is set by the runner's goroutine as soon as a job ends with an unknown outcome. inDoubt follows only
	// with that job's reply, which is too late for the jobs that are queued behind it.
	jobInDoubt atomic.Bool

	run    run
	closed bool // the batch takes no further requests
	// byShard is set while a run is divided at each change of shard. leaderless then holds the refusal of each shard for
	// which one of its commands has waited in vain.
	byShard    bool
	leaderless map[ident.ShardID]*kvpb.Response
}

// run describes consecutive commands that will be sent together as one Txn request, which keeps them in order. The
// struct tracks only their total size, their partition hashes and their shards.
type run struct {
	commands, operations, bytes int
	last                        []byte         // the last key that the commands use
	hash                        partition.Hash // that key's hash
	shard                       ident.ShardID  // that key's shard, if manyHashes is set
	shardChanges                int            // how often a key lies in another shard than the one before it
	manyHashes, writes          bool
	wrote                       bool // the Txn has been sent, and had writes
}

// minShardChanges is the fewest changes of shard for which a run becomes a transaction over shards. Such a transaction
// takes two round trips, and two log entries in each shard. With fewer changes, one request for each shard costs no more.
const minShardChanges = 3

// notRun is the error for a request that is skipped to keep a pipeline in order (PipelinesOrdered). Requests are
// skipped after a write with an unknown outcome, because they could overtake that write.
var notRun = commands.Refused(kvpb.Reason_REASON_BUSY, "the outcome of an earlier command is unknown, so this one did not run: connect again")

var errNotRun = kvpb.Error(notRun.GetError())

// addInOrder implements batch.add when commands must take effect in the order sent (PipelinesOrdered). It does not
// merge requests for the same key, except for a read that repeats the previous read.
func (b *batch) addInOrder(p commandPlan, c call) bool {
	o := &b.order
	if refusal := o.refusalOf(&p); refusal != nil {
		p, c = withoutRunning(p, c, refusal)
	}
	longer, shares := o.extend(&p)
	var fits bool
	switch {
	case len(p.requests) == 0:
		fits = true
	case p.job != nil:
		fits = (b.used == 0 && !o.closed) || (b.used > 0 && b.followsJobs(&p))
	default:
		fits = !o.closed && (b.used == 0 || shares)
	}
	if !b.empty() && (!fits || !b.hasRoom(&p)) {
		return false
	}
	if shares {
		o.run = longer
	}
	// If a PUBLISH comes before the batch's first store request, close the batch to store requests. Otherwise the
	// message would have to wait until those later requests commit.
	leads := c.publishes && b.used+len(p.requests) == 0
	o.closed = o.closed || leads || (len(p.requests) > 0 && !shares)
	// Reserve memory for the requests, and ignore a failure. The first command of a batch must run even if memory is
	// short. For every later command, b.hasRoom has already made the reservation.
	b.reserve(min(len(p.requests), maxBatchRequests))
	if p.job != nil {
		c.describeTo(p.job)
		if b.used > 0 {
			p.job.RunAfter(b.slots[b.used-1].job)
		}
	}
	for i := range p.requests {
		req := p.request(i)
		if p.job != nil {
			b.tags.add(&req)
		}
		b.refs = append(b.refs, b.push(req))
	}
	b.calls = append(b.calls, c)
	return true
}

// withoutRunning changes a command so that it gets the given refusal without running.
func withoutRunning(p commandPlan, c call, refusal *kvpb.Response) (commandPlan, call) {
	// If the command is a job, complete the job with an error. This frees any memory that the job still holds from an
	// earlier attempt in chain.run.
	if p.job != nil {
		p.job.Prepare(func(*kvpb.Response) {}).Done(kvpb.Error(refusal.GetError()))
		c.refs = 0
		return commandPlan{}, c
	}
	for i := range p.requests {
		p.requests[i].Known = refusal
	}
	p.group = nil
	return p, c
}

// followsJobs reports whether a job would join the same queue as the batch's jobs, and so would run after them.
func (b *batch) followsJobs(p *commandPlan) bool {
	first, req := b.slots[0], p.request(0)
	return first.job != nil && b.tags.admits(b.slots[:b.used], &req) && (req.exclusive() || partition.Of(req.Key) == partition.Of(first.Key))
}

// fence makes a job fail without running if an earlier job has an unknown outcome. The batch's jobs share a queue, so
// the runner reports the outcome of one commit before it runs the jobs of the next.
func (o *totalOrder) fence(j *optimistic.Job) {
	body, done := j.Run, j.Done
	j.Run = func(ctx context.Context, tx *optimistic.Tx) error {
		if o.jobInDoubt.Load() {
			return errNotRun
		}
		return body(ctx, tx)
	}
	j.Done = func(err error) {
		if mayHaveEffect(kvpb.DetailOf(err)) {
			o.jobInDoubt.Store(true)
		}
		done(err)
	}
}

// An ordered pipeline sends consecutive commands as one Txn. extend reports whether the command p fits into this Txn
// too, and returns the resulting size. It does not change o.
func (o *totalOrder) extend(p *commandPlan) (r run, ok bool) {
	if p.job != nil || len(p.requests) == 0 {
		return r, false
	}
	r = o.run
	r.commands++
	for i := range p.requests {
		r.writes = r.writes || p.requests[i].Write
		switch req := &p.requests[i]; {
		case req.Known != nil:
		case req.Request.GetBatchWrite() != nil, req.OutsideLog():
			return r, false
		case req.Request.GetTxn() != nil:
			if !o.addTxn(&r, req.Request.GetTxn()) {
				return r, false
			}
		case !o.addOperation(&r, req.Key, max(req.Bytes, len(req.Key))):
			return r, false
		}
	}
	needsVersions := r.writes && o.ignoresOwnWrites()
	return r, !r.manyHashes || !needsVersions
}

// addTxn tries to add an EXEC to r, a series of pipelined commands that will share one Txn request. It returns false
// if the shared request cannot take the EXEC's operations, or if the EXEC has conditions, as it does after WATCH.
func (o *totalOrder) addTxn(r *run, txn *kvpb.TxnRequest) bool {
	if len(txn.Compare) > 0 {
		return false
	}
	r.bytes += txn.SizeVT()
	for key := range write.TxnKeys(txn) {
		if !o.addOperation(r, key, 0) {
			return false
		}
	}
	return true
}

func (o *totalOrder) addOperation(r *run, key []byte, bytes int) bool {
	r.operations++
	r.bytes += bytes
	hash := partition.Of(key)
	if r.operations > 1 && hash != r.hash {
		if !r.manyHashes {
			r.manyHashes, r.shard = true, o.shardOf(r.last)
		}
		if shard := o.shardOf(key); shard != r.shard {
			r.shard = shard
			r.shardChanges++
		}
	}
	r.last, r.hash = key, hash
	return r.operations <= shardcmd.MaxBatch && r.bytes <= maxMergedBytes && (r.shardChanges == 0 || !o.byShard)
}

// sendRun sends all commands of the batch as one Txn, and gives each command its part of the response. If the run is
// not worth a transaction over shards, or is refused, it has no effect. The result then is the method that divides it.
func (b *batch) sendRun() (divide func(*wire.Writer)) {
	changes := b.order.run.shardChanges
	if changes > 0 && changes < minShardChanges {
		return b.executeByShard
	}
	txn, writes, ops := joinSlots(b.slots[:b.used], b.order.run.operations)
	// The responses of these reads would have to be kept beyond the memory limit.
	if writes && b.budget.Overdrawn() && slices.ContainsFunc(b.slots[:b.used], (*slot).onlyReads) {
		return b.executeOneByOne
	}
	var response *kvpb.Response
	b.flush() // send the replies of the previous batch before waiting
	switch {
	case changes > 0:
		var division execute.Division
		switch response, division = b.executor.RunOverShards(b.client, txn); division {
		case execute.Halves:
			return b.executeHalves
		case execute.ByShard:
			return b.executeByShard
		case execute.Undivided:
		}
	case len(txn.ThenOps) > 0:
		response = b.awaitTxn(txn, writes, ops)
		if execute.RunsPerCommand(response) || (!writes && execute.ReadMetLimit(response)) {
			return b.executeOneByOne
		}
	}
	b.answerRun(response, writes)
	return nil
}

func (b *batch) answerRun(response *kvpb.Response, writes bool) {
	slots := b.slots[:b.used]
	b.order.run.wrote = writes
	b.missing.Add(int64(len(slots)))
	b.begun = len(slots)
	answers := response.GetTxn().GetAnswers()
	for _, s := range slots {
		switch own := s.Request.GetTxn(); {
		case s.Known != nil:
			b.fill(s, s.Known)
		case response.GetError() != nil:
			b.fill(s, response)
		case own != nil:
			n := len(own.ThenOps)
			b.fill(s, &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: &kvpb.TxnResponse{Succeeded: true, Applied: true, Answers: answers[:n]}}})
			answers = answers[n:]
		default:
			b.fill(s, write.FromTxn(answers[0]))
			answers = answers[1:]
		}
	}
}

func joinSlots(slots []*slot, operations int) (txn *kvpb.TxnRequest, writes, ops bool) {
	txn = &kvpb.TxnRequest{NonAtomic: true, StopAtLimit: true, ThenOps: make([]*kvpb.TxnOp, 0, operations)}
	for _, s := range slots {
		switch {
		case s.Known != nil:
			continue
		case s.Request.GetTxn() != nil:
			txn.ThenOps = append(txn.ThenOps, s.Request.GetTxn().ThenOps...)
		default:
			txn.ThenOps = append(txn.ThenOps, write.ToTxn(s.Request))
		}
		writes, ops = writes || s.Write, ops || s.Ops
	}
	return txn, writes, ops
}

func (b *batch) awaitTxn(txn *kvpb.TxnRequest, writes, ops bool) *kvpb.Response {
	cmd := execute.Command{
		Request: execute.Request{Request: &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}}, Merged: true,
		SharedRead: !writes, AnyKeys: writes && b.order.run.manyHashes, WritesOps: writes && ops,
	}
	cmd.KeepsEachWrite = (cmd.AnyKeys || cmd.WritesOps) && overwrites(txn)
	return b.executor.Do(b.client, cmd)
}

// overwrites reports whether a Txn writes some key twice. Repeated ops on a collection do not count.
func overwrites(txn *kvpb.TxnRequest) bool {
	onlyOps := map[string]bool{}
	for _, op := range txn.ThenOps {
		if op.GetWrite() == nil {
			continue
		}
		w := write.Of(op.GetWrite())
		isOp := w.Op == shardcmd.Collection
		if wereOps, written := onlyOps[string(w.Key)]; written && (!wereOps || !isOp) {
			return true
		}
		onlyOps[string(w.Key)] = isOp
	}
	return false
}

// beginReply keeps a published message from overtaking a write with an unknown outcome, which may still take effect.
// It is called before each reply. When it sees such a write, it sets o.inDoubt, and from then on makes every PUBLISH
// fail.
func (o *totalOrder) beginReply(c *call, refs []ref) {
	if !o.on {
		return
	}
	if o.inDoubt && c.publishes && len(refs) == 0 {
		c.reply = commands.Refuses(commands.ErrorOf(notRun.GetError()))
	}
	if o.byShard {
		o.noteLeaderless(refs)
	}
	o.inDoubt = o.inDoubt || slices.ContainsFunc(refs, func(r ref) bool { return r.slot.inDoubt() })
}

func (s *slot) inDoubt() bool {
	if s.job != nil {
		return mayHaveEffect(kvpb.DetailOf(s.job.Err()))
	}
	return s.Write && mayHaveEffect(s.response.Load().GetError())
}

func mayHaveEffect(failure *kvpb.ErrorDetail) bool {
	return failure != nil && failure.Kind != kvpb.Kind_KIND_REFUSED
}
