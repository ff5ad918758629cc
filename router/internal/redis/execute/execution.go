package execute

import (
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

// execution is the state of a command that may try several strategies.
//
// execution.start chooses the first strategy, and execution.run carries it out. The result goes to execution.handle,
// which either responds to the client or runs the next strategy from [transitions].
//
// Invariants:
//
//   - Only one strategy is in progress at a time. The execution belongs to the goroutine that has received the latest
//     result, so it needs no lock.
//   - A further strategy starts only after a refusal, so the command takes effect at most once (X10).
//   - All strategies share one deadline, which very many keys or a long read extend once.
//   - Every cycle of strategies contains a job or a long read. Config.RetryTime and maxLongReads bound these.
type execution struct {
	executor *Executor
	client   *Client
	// user is the name of the client's user when the command started.
	user     string
	request  *kvpb.Request
	respond  func(*kvpb.Response)
	deadline time.Time
	extended bool

	// atomic holds the single-key requests of a command such as MSET, which were combined into one Txn. It is nil for
	// other commands.
	atomic []Request
	// quiet is true if the stores need not return a result for each write. It is set for a large MSET.
	quiet bool
	// anyKeys is true if the request is a transaction that may span shards. Otherwise it goes straight to one shard.
	anyKeys bool
	// ops is true if the request changes collections, and all its keys have one partition hash.
	ops         bool
	mayReadMuch bool
	exec        bool
	publishes   bool
	edits       edits
	merged      bool

	strategy strategy
	// queuedAt is when the command first became a job, or zero if it never has.
	queuedAt time.Time
	// noMoreJobs is true if the command has failed as a job, and any further try must use another strategy.
	noMoreJobs bool
	// exceedsStore is true once a store has refused the request itself as too large.
	exceedsStore bool
	// resultNotKept is true once a store has refused the request because of its result (C12).
	resultNotKept bool
	// jobRefusal is the error of the command's last job.
	jobRefusal *kvpb.ErrorDetail
	longReads  int
}

func (e *Executor) newExecution(c *Client, r Request) *execution {
	x := &execution{
		executor: e, client: c, user: c.Caller.Name(), request: r.Request, respond: r.Respond,
		deadline: time.Now().Add(e.config.Store.Timeout()),
	}
	if len(r.Request.GetTxn().GetThenOps()) > optimistic.MaxKeys {
		x.extendDeadline()
	}
	return x
}

// extendDeadline gives the command the time of a wide job (X30), once.
func (x *execution) extendDeadline() {
	if !x.extended {
		x.extended, x.deadline = true, time.Now().Add(optimistic.WideTimes*x.executor.config.Store.Timeout())
	}
}

// start chooses the first strategy and runs it. If the argument is true, the command must not run as a job.
func (x *execution) start(withoutJob bool) {
	switch needsJob := write.ResultCannotBeKept(x.request); {
	case x.edits.copiedBytes > maxCopiedBytes:
		x.strategy = editing
	case needsJob && withoutJob:
		x.finish(kvpb.ErrorResponse(write.ResultNotKept()))
		return
	case needsJob:
		x.strategy = onlyQueued
	case withoutJob:
		x.strategy = persistent
	case x.writesQueuedKeys():
		x.strategy = queued
	default:
		x.strategy = direct
	}
	x.run()
}

func (x *execution) run() {
	switch x.strategy {
	case queued, onlyQueued, editing:
		x.enqueue()
	case longRead:
		x.handleResponse(x.readLong(x.request.GetGet().Key, x.request.GetGet().Op))
	case located:
		x.locate()
	default:
		x.send()
	}
}

// send sends the request directly to the stores. For a transaction it sets NoVersions, because no Redis reply
// includes the versions of keys.
func (x *execution) send() {
	store, ctx := x.executor.config.Store, x.client.Context
	switch {
	case x.anyKeys:
		o := transact.Options{Quiet: x.quiet, NoVersions: true, Until: x.deadline}
		if x.strategy == direct {
			o.MaxAborts = 1
		}
		store.StartTxn(ctx, x.request, o, x.handle)
	case x.queuedAt.IsZero():
		store.Start(ctx, x.request, x.handleResponse)
	default:
		store.StartUntil(ctx, x.request, x.deadline, x.handleResponse)
	}
}

func (x *execution) handleResponse(r *kvpb.Response) { x.handle(transact.Result{Response: r}) }

// handle receives the result of the current strategy, and either finishes the command or starts the next strategy. It
// must not block.
func (x *execution) handle(result transact.Result) {
	if x.exec && ReadMetLimit(result.Response) && !write.TxnWrites(x.request.GetTxn()) {
		result.Response = readMetLimit
	}
	why := refusalOf(result)
	if x.failedForMerging(why) {
		x.finish(kvpb.ErrorResponse(kvpb.DetailOf(errCannotShare)))
		return
	}
	x.resultNotKept = x.resultNotKept || why == transact.ResultNotKept
	if why == transact.TooLarge && (x.strategy == direct || x.strategy == persistent) {
		x.exceedsStore = true
	}
	next := x.strategy.after(why, x.mayUse)
	if next == noStrategy && why == transact.ResultNotKept && x.jobRefusal != nil {
		// Only a job could have run the command, so its error names the obstacle.
		d := kvpb.Detail(x.jobRefusal.Reason, "%s", x.jobRefusal.Message)
		d.ResultNotKept = true
		result.Response = kvpb.ErrorResponse(d)
	}
	if next == noStrategy {
		x.finish(result.Response)
		return
	}
	x.strategy = next
	if x.atomic != nil && why == transact.TooLarge && next == onlyQueued {
		x.executor.Oversized.Add(1)
	}
	if next == queued && !x.client.Caller.LimitsStorage() {
		x.run()
		return
	}
	// Use a new goroutine, because sending a request or checking a storage quota may block.
	go x.run()
}

// mayUse reports whether this command may be retried with the given strategy.
func (x *execution) mayUse(next strategy) bool {
	switch next {
	case direct:
		return time.Until(x.deadline) > x.executor.config.Store.Timeout()/minTimeLeftShare
	case onlyQueued:
		return !x.noMoreJobs && (x.strategy == onlyQueued || x.runsEachOperation())
	case queued:
		return !x.noMoreJobs && x.request.GetGet() == nil
	case longRead:
		return x.request.GetGet() != nil && x.longReads < maxLongReads
	case located:
		w := x.request.GetGeneric()
		return x.ops && collection.CodeOf(w.GetValue()).Searches() && x.longReads == 0 && x.client.Caller.MayRead(w.Key)
	case editing:
		return x.edits.repeated && !x.noMoreJobs
	case persistent:
		return !x.exceedsStore
	default:
		return false
	}
}

func (x *execution) finish(response *kvpb.Response) {
	if x.atomic != nil {
		respondToEach(x.atomic, response, x.quiet)
		return
	}
	x.respond(response)
}
