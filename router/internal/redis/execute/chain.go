package execute

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// A command that exceeds one of these limits leaves its [chain].
const (
	// maxChainedRuns is how many times RunChain tries a pipelined request as a job. The value allows two ordinary
	// attempts, and two more under a claim. If they all conflict, the request is sent directly to its shard instead.
	maxChainedRuns = 4
	// maxChainedBytes limits the size of one command's responses when pipelined commands run as a sequence of jobs
	// (RunChain). The responses stay in memory until the whole sequence has ended.
	maxChainedBytes = 256 << 10
	// maxEditedBytes is the maximum length of a string that a pipelined command, such as APPEND, may edit as a job. A
	// job reads the whole string. For a longer string, only the edit is sent to the shard, as an ordinary request.
	maxEditedBytes = 4 << 10
)

// Link is one command of a [chain].
//
// For a script, or another command that is already a job, set Link.Function. For an ordinary command, set
// Link.Requests, which take effect together. Never set both.
type Link struct {
	Function *optimistic.Job
	Requests []Request

	// Ran is true if RunChain has delivered the command's outcome, by calling Function.Done or each request's
	// Respond. Otherwise the command has had no effect, and the caller must still start it.
	Ran bool
	// HeldBytes is the memory that the command's responses take. RunChain has acquired it from the caller's memory
	// budget, and the caller must release it.
	HeldBytes int
}

// errLeftChain is the refusal of a command that cannot run in its chain. No client sees it.
var errLeftChain = kvpb.Errorf(kvpb.Reason_REASON_BUSY, "the command cannot share the commit of its pipeline")

// chain is the shared state of a sequence of pipelined commands that RunChain runs in order as jobs.
type chain struct {
	executor *Executor
	client   *Client
	budget   *budget.Budget
	pending  sync.WaitGroup

	mu sync.Mutex
	// brokenAt is the index of the first command that was refused or has an unknown outcome. No later command may
	// run.
	brokenAt int
}

// RunChain runs commands in order as jobs of one queue, so that they share commits (X28). It returns when all the
// jobs have ended.
//
// If a command is refused or has an unknown outcome, no later command takes effect. This holds because the runner
// reports a job's failure before it commits a later job of the same client. The caller can then run the remaining
// commands separately, without breaking their order.
func (e *Executor) RunChain(c *Client, b *budget.Budget, links []Link) {
	ch := &chain{executor: e, client: c, budget: b, brokenAt: len(links)}
	var jobs []*optimistic.Job
	for i := range links {
		switch l := &links[i]; {
		case l.Function != nil:
			jobs = append(jobs, ch.wrap(i, l, l.Function, func() {}))
		case len(l.Requests) > 0:
			r := &chainedRequests{chain: ch, link: l}
			jobs = append(jobs, ch.wrap(i, l, r.job(), r.settle))
		}
	}
	first := slices.IndexFunc(jobs, func(j *optimistic.Job) bool { return len(j.Keys) > 0 })
	if first < 0 {
		return
	}
	anyKey := jobs[first].Keys[:1]
	ch.pending.Add(len(jobs))
	for i, j := range jobs {
		// Only a job with a key can join a queue. So if this job has none, borrow a key from another job. Also set
		// j.Overwrites, so that the borrowed key is not prefetched.
		if len(j.Keys) == 0 {
			j.Keys, j.Overwrites = anyKey, true
		}
		if i > 0 {
			j.After = jobs[i-1]
		}
		e.submit(c, j)
	}
	ch.pending.Wait()
}

// wrap returns a copy of a command's job that does not run once the chain has broken before it. The original can then
// still be submitted. ended() is called when the copy finishes, whatever its outcome.
func (ch *chain) wrap(index int, l *Link, original *optimistic.Job, ended func()) *optimistic.Job {
	j := new(*original)
	j.Run = func(ctx context.Context, tx *optimistic.Tx) error {
		if ch.brokenBefore(index) {
			return errLeftChain
		}
		original.Deadline = j.Deadline // Pass the deadline on to the original job, because the runner may have extended it.
		return original.Run(ctx, tx)
	}
	j.Done = func(err error) {
		defer ch.pending.Done()
		ended()
		// If this command has failed, keep the later commands from running. Let them run, however, if the error is
		// only a script's own error reply. Such an error has no ErrorDetail, so d is nil.
		d := kvpb.DetailOf(err)
		if d != nil || (err != nil && l.Function == nil) {
			ch.breakAt(index)
		}
		l.Ran = d == nil || !chained.leadsTo(perCommand, kvpb.ErrorResponse(d))
		if l.Ran {
			original.Done(err)
		}
		// Drop these references, because the runner may keep the job after it has ended.
		j.Run, j.Done, j.Keys, j.Call = nil, nil, nil, nil
	}
	return j
}

func (ch *chain) brokenBefore(index int) bool {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	return ch.brokenAt < index
}

func (ch *chain) breakAt(index int) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	ch.brokenAt = min(ch.brokenAt, index)
}

// chainedRequests runs an ordinary pipelined command as a job, so that it can share a commit with its neighbours. The
// commit is sent under the router's identity, and is not charged to the user. So this type must charge the user's
// quotas.
type chainedRequests struct {
	chain    *chain
	link     *Link
	deadline time.Time
	// read holds the keys that the job must read: all keys of the requests, except those that are only overwritten.
	read [][]byte
	runs int
	// responses holds the results of the job's last run, and reservation holds the quota that was reserved for its
	// writes.
	responses   []*kvpb.Response
	worked      []work.Units // for each response
	reservation *guard.Reservation
}

func (r *chainedRequests) job() *optimistic.Job {
	var keys [][]byte
	for _, req := range r.link.Requests {
		all, read := keysOf(asTxn(req.Request))
		keys, r.read = append(keys, all...), append(r.read, read...)
	}
	r.deadline = time.Now().Add(r.chain.executor.config.Store.Timeout())
	return &optimistic.Job{
		User: r.chain.client.Caller.Name(), Keys: keys, Overwrites: len(r.read) == 0, Deadline: r.deadline, Run: r.run, Done: r.respond,
	}
}

func asTxn(r *kvpb.Request) *kvpb.Request {
	if r.GetTxn() != nil {
		return r
	}
	return &kvpb.Request{Call: &kvpb.Request_Txn{Txn: &kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{write.ToTxn(r)}}}}
}

func (r *chainedRequests) run(ctx context.Context, tx *optimistic.Tx) error {
	r.settle()
	r.runs++
	if r.runs > maxChainedRuns {
		return errLeftChain
	}
	if err := tx.Prefetch(r.read); err != nil {
		return err
	}
	caller, size := r.chain.client.Caller, 0
	var growth guard.Growth
	r.responses, r.worked = r.responses[:0], r.worked[:0]
	for _, req := range r.link.Requests {
		before := tx.Worked()
		response, err := tx.Do(req.Request)
		if err != nil {
			return err
		}
		if err := checkEdits(tx, req.Request); err != nil {
			return err
		}
		size += response.SizeVT()
		if mayHaveMetLimit(tx, response) || !r.hold(size) {
			return errLeftChain
		}
		r.responses, r.worked = append(r.responses, response), append(r.worked, tx.Worked()-before)
		if caller.LimitsStorage() {
			growth.Add(req.Request, guard.NoMove)
			growth.AddDeliveries(req.Request, response)
		}
	}
	var d *kvpb.ErrorDetail
	r.reservation, d = caller.Reserve("commit", &growth, &guard.Wait{Arrived: time.Now(), Context: ctx, Deadline: r.deadline, Pacer: tx})
	if d != nil {
		return errLeftChain
	}
	return nil
}

// checkEdits returns errLeftChain if an edit in r, such as APPEND, has produced a string longer than maxEditedBytes.
// That error makes the command run as an ordinary request instead of a job. An ordinary request sends only the edit,
// whereas a job would read the whole string.
func checkEdits(tx *optimistic.Tx, r *kvpb.Request) error {
	for _, op := range asTxn(r).GetTxn().ThenOps {
		if !EditsString(op) {
			continue
		}
		head, err := tx.Do(&kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: write.Of(op.GetWrite()).Key, OmitValue: true}}})
		if err != nil {
			return err
		}
		if head.GetGet().GetLength() > maxEditedBytes {
			return errLeftChain
		}
	}
	return nil
}

// EditsString reports whether a write computes a string's new value from its old value, as INCR and APPEND do.
func EditsString(op *kvpb.TxnOp) bool {
	if op.GetWrite() == nil {
		return false
	}
	kind := write.Of(op.GetWrite()).Op
	return kind != command.Put && kind != command.Delete && kind != command.Expire && kind != command.Collection
}

// hold ensures that at least "size" bytes are reserved in the memory budget for the command's responses. It returns
// false if the size exceeds maxChainedBytes or the memory is not available.
func (r *chainedRequests) hold(size int) bool {
	missing := max(0, size-r.link.HeldBytes)
	if size > maxChainedBytes || !r.chain.budget.TryAcquire(missing) {
		return false
	}
	r.link.HeldBytes += missing
	return true
}

func (r *chainedRequests) settle() {
	r.reservation.Settle()
	r.reservation = nil
}

func (r *chainedRequests) respond(err error) {
	caller := r.chain.client.Caller
	for i, req := range r.link.Requests {
		if err != nil {
			req.Respond(kvpb.ErrorResponse(cmp.Or(kvpb.DetailOf(err), kvpb.Detail(kvpb.Reason_REASON_FAULT, "%v", err))))
			continue
		}
		r.chain.executor.config.Sample(caller, req.Request, r.responses[i], r.worked[i])
		if caller.Metered() {
			caller.ChargeResponse(r.responses[i].SizeVT())
		}
		req.Respond(r.responses[i])
	}
}
