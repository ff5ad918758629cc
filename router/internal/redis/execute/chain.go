package execute

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// A chain is a sequence of pipelined commands that run as jobs and share commits (see RunChain). A request that
// exceeds one of these limits leaves its chain, and runs by itself.
const (
	// maxChainedRuns bounds how often a request runs as a job in RunChain. The value allows two attempts under a
	// claim. After that the request is sent directly to its shard, where it cannot conflict.
	maxChainedRuns = 4
	// maxChainedBytes bounds the responses to one command, which are kept until the chain has ended.
	maxChainedBytes = 256 << 10
	// maxEditedBytes bounds a string that a command such as APPEND changes, because a job commits the whole value.
	maxEditedBytes = 4 << 10
)

// Link is one command in the sequence that RunChain runs. At most one of the fields Function and Requests is set. The
// requests of one link take effect together.
type Link struct {
	Function *optimistic.Job
	Requests []Request

	// Ran is true if RunChain has delivered the command's outcome, by calling Function.Done or each request's
	// Respond. Otherwise the command has had no effect, and the caller must still start it.
	Ran bool
	// HeldBytes is the memory that RunChain has charged for the responses, to the budget that it was given. The
	// caller must release that memory.
	HeldBytes int
}

// errLeftChain ends the job of a command that cannot share the commits of RunChain, and must run by itself. No client
// sees this error.
var errLeftChain = kvpb.Errorf(kvpb.Reason_REASON_BUSY, "the command cannot share the commit of its pipeline")

// chain is the state that the jobs of one call of RunChain share.
type chain struct {
	executor *Executor
	client   *Client
	budget   *budget.Budget
	pending  sync.WaitGroup

	mu sync.Mutex
	// brokenAt is the index of the first link that was refused or has an unknown outcome.
	brokenAt int
}

// RunChain runs commands in order as jobs of one queue, so that they share commits, and waits for all of them (X28).
//
// Once a command is refused or has an unknown outcome, no later command runs. The runner finishes a job before it
// commits a later job of the same client, so the caller can start the remaining commands in their order.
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
		if len(j.Keys) == 0 { // A job needs a key to wait in a queue, even if the job never reads that key.
			j.Keys, j.Overwrites = anyKey, true
		}
		if i > 0 {
			j.After = jobs[i-1]
		}
		e.submit(c, j)
	}
	ch.pending.Wait()
}

// wrap returns a copy of the job of a link, so that the original can still be submitted after a refusal. The copy
// calls the given callback when it ends, whatever the outcome is.
func (ch *chain) wrap(index int, l *Link, original *optimistic.Job, ended func()) *optimistic.Job {
	j := new(*original)
	j.Run = func(ctx context.Context, tx *optimistic.Tx) error {
		if ch.brokenBefore(index) {
			return errLeftChain
		}
		original.Deadline = j.Deadline // The runner may have extended the deadline.
		return original.Run(ctx, tx)
	}
	j.Done = func(err error) {
		defer ch.pending.Done()
		ended()
		d := kvpb.DetailOf(err) // The result is nil for the error of a script, which is an ordinary reply.
		if d != nil || err != nil && l.Function == nil {
			ch.breakAt(index)
		}
		l.Ran = d.GetKind() != kvpb.Kind_KIND_REFUSED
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

// chainedRequests runs the requests of one command of RunChain as a job. The runner commits under the router's
// identity and not the user's, so the job itself must charge the user's quotas.
type chainedRequests struct {
	chain    *chain
	link     *Link
	deadline time.Time
	// read holds the keys that the job must read: all keys of the requests, except those that are only overwritten.
	read [][]byte
	runs int
	// responses holds the results of the job's last run. The next field holds the quota that this run has reserved.
	responses   []*kvpb.Response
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
	r.responses = r.responses[:0]
	for _, req := range r.link.Requests {
		response, err := tx.Do(req.Request)
		if err != nil {
			return err
		}
		if err := checkEdits(tx, req.Request); err != nil {
			return err
		}
		size += response.SizeVT()
		if !r.hold(size) {
			return errLeftChain
		}
		r.responses = append(r.responses, response)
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

// checkEdits returns errLeftChain if a request has edited a long string.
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

// EditsString reports whether an operation derives a string from its previous value, as INCR and APPEND do.
func EditsString(op *kvpb.TxnOp) bool {
	if op.GetWrite() == nil {
		return false
	}
	kind := write.Of(op.GetWrite()).Op
	return kind != command.Put && kind != command.Delete && kind != command.Expire && kind != command.Collection
}

// hold raises the memory that is charged for the command's responses to at least the given size. It returns false if
// the size exceeds maxChainedBytes or the memory is not available.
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
		r.chain.executor.config.Sample(caller, request.Key(req.Request), req.Request, r.responses[i])
		if caller.Metered() {
			caller.ChargeResponse(r.responses[i].SizeVT())
		}
		req.Respond(r.responses[i])
	}
}
