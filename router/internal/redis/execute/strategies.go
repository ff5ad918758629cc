package execute

import (
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/write"
)

// strategy is a method of committing a command.
type strategy uint8

const (
	// noStrategy means that no further strategy is tried, so the command's current result is final.
	noStrategy strategy = iota
	// direct is the strategy that sends the request straight to the stores. A transaction over several shards is not
	// retried if a lock conflict aborts it.
	direct
	// queued is the strategy that runs the request as a job. The job shares its commit with other jobs on the same
	// keys (queue.go).
	queued
	// onlyQueued is the strategy that runs the request as a job, and never falls back to sending it directly. One use
	// is a write with a very large result. A shard must save the result of each direct write for retries, and cannot
	// save one that large (C12).
	onlyQueued
	// persistent is like the strategy "direct", which sends the request straight to the stores. The difference is
	// that a transaction is retried after lock conflicts, until its deadline.
	persistent
	// sharedRead runs the reads of several commands as one read-only Txn (atomic.go).
	sharedRead
	// perKey sends each request of the command by itself, which is not atomic (atomic.go).
	perKey
	// joined is the strategy that combines consecutive commands of a pipeline into one Txn, so that they take effect
	// in order (X28). Package resp builds the Txn, and this package runs it like any other request. If the Txn is
	// refused in the end, the commands may be retried one by one.
	joined
	// perCommand is the strategy that runs pipelined commands one by one. It is the fallback if the commands were
	// refused as one combined Txn. Package resp implements it.
	perCommand
)

// nextStrategies says which strategy to try next, given the current strategy and the reason why it was refused (X15).
// There is no entry for transact.NotRefused, because a command must not run again after a success or an unknown
// outcome (X10).
var nextStrategies = map[strategy]map[transact.Refusal]strategy{
	// A request that was sent directly is retried as a job after two kinds of refusal:
	//   - LockedOut: transactions on the same keys keep aborting each other. As jobs, they can share a commit instead
	//     of competing.
	//   - ResultNotKept: the request's result is too large for the shard to save for retries. A job computes the
	//     result in the router, so the shard need not save it (C12).
	direct: {
		transact.LockedOut: queued, transact.ResultNotKept: queued,
		transact.Unavailable: perKey, transact.Unimplemented: perKey, transact.TooLarge: perKey,
	},
	// If the request was refused as a job, it is usually sent directly to the stores next, as a transaction with
	// locks. That can succeed where the job kept conflicting, lacked memory for its reads, or exceeded the size
	// limits for jobs.
	queued: {
		transact.Busy:       direct,
		transact.CrossShard: persistent, transact.TooLarge: persistent, transact.ResultNotKept: persistent,
		transact.Unimplemented: perKey,
	},
	onlyQueued: {transact.Busy: onlyQueued},
	persistent: {transact.Unavailable: perKey, transact.Unimplemented: perKey, transact.TooLarge: perKey},
	sharedRead: {transact.Unimplemented: perKey, transact.TooLarge: perKey},
	// If a Txn that combines several pipelined commands is refused, run the commands one by one. They may succeed
	// that way, because the refusal may be due to the Txn's size, the feature level, or a single command.
	joined: {
		transact.TooLarge: perCommand, transact.ResultNotKept: perCommand,
		transact.Unimplemented: perCommand, transact.CrossShard: perCommand, transact.NotAllowed: perCommand,
	},
}

// after returns the strategy that follows s after the given result, or noStrategy if the result is final.
func (s strategy) after(result transact.Result) strategy { return nextStrategies[s][result.Refusal()] }

// RunsPerCommand reports whether pipelined commands that were combined into one Txn must be retried one by one. The
// argument is the response to that Txn. If the result is true, the Txn was refused and had no effect.
func RunsPerCommand(response *kvpb.Response) bool {
	return joined.after(transact.Result{Response: response}) == perCommand
}

// execution is the state of a command that may try several strategies. Such a command is a transaction that may span
// shards, or a write with ops on collections.
//
// execution.start chooses the first strategy, and execution.run carries it out. The result goes to execution.handle,
// which either responds to the client or runs the next strategy from nextStrategies.
//
// Invariants:
//
//   - Only one strategy is in progress at a time. The execution belongs to the goroutine that has received the latest
//     result, so it needs no lock.
//   - A further strategy starts only after a refusal, so the command takes effect at most once (X10).
//   - All strategies share one deadline.
//   - There are only two cycles: the strategies "direct" and "queued" can alternate, and "onlyQueued" can repeat.
//     Config.RetryTime bounds both cycles.
type execution struct {
	executor *Executor
	client   *Client
	// user is the name of the client's user when the command started.
	user     string
	request  *kvpb.Request
	respond  func(*kvpb.Response)
	deadline time.Time

	// atomic holds the single-key requests of a command such as MSET, which were combined into one Txn. It is nil for
	// other commands.
	atomic []Request
	// quiet is true if the stores need not return a result for each write. It is set for a large MSET.
	quiet bool
	// "ops" is true if the request changes collections, and all its keys have one partition hash. Such a request can
	// go straight to one shard. If the field is false, the request is a transaction that may span shards.
	ops bool
	// needsVersions is true if the response should include the keys' versions, which WATCH needs. The command then
	// does not start as a job unless it has to, because a job's response has no versions.
	needsVersions bool

	// strategy is the strategy in progress.
	strategy strategy
	// queuedAt is when the command first became a job, or zero if it never has.
	queuedAt time.Time
	// noMoreJobs is true if the command has failed as a job, and any further try must use another strategy.
	noMoreJobs bool
}

func (e *Executor) newExecution(c *Client, r Request) *execution {
	return &execution{
		executor: e, client: c, user: c.Caller.Name(), request: r.Request, respond: r.Respond,
		deadline: time.Now().Add(e.config.Store.Timeout()),
	}
}

// start chooses the first strategy and runs it. If the argument is true, the command must not run as a job.
func (x *execution) start(withoutJob bool) {
	switch needsJob := write.ResultCannotBeKept(x.request); {
	case needsJob && withoutJob:
		x.finish(kvpb.ErrorResponse(write.ResultNotKept()))
		return
	case needsJob:
		x.strategy = onlyQueued
	case withoutJob:
		x.strategy = persistent
	case !x.needsVersions && x.writesQueuedKeys():
		x.strategy = queued
	default:
		x.strategy = direct
	}
	x.run()
}

func (x *execution) run() {
	switch x.strategy {
	case queued, onlyQueued:
		x.enqueue()
	case perKey:
		x.executor.startPerKey(x.client, x.atomic)
	default:
		x.send()
	}
}

// send sends the request directly to the stores. For a transaction it sets NoVersions, because no Redis reply
// includes the versions of keys.
func (x *execution) send() {
	store, ctx := x.executor.config.Store, x.client.Context
	switch {
	case !x.ops:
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
	next := x.strategy.after(result)
	if !x.mayUse(next) {
		x.finish(result.Response)
		return
	}
	x.strategy = next
	if next == perKey {
		x.executor.noteNotAtomic(result.Refusal())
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
	case queued, onlyQueued:
		return !x.noMoreJobs
	case persistent:
		return true
	case perKey:
		return x.atomic != nil
	case noStrategy, sharedRead, joined, perCommand:
	}
	return false
}

// finish delivers the final response to the client.
func (x *execution) finish(response *kvpb.Response) {
	if x.atomic != nil {
		respondToEach(x.atomic, response, x.quiet)
		return
	}
	if x.ops && response.GetError() == nil && !x.executor.HasCollections() {
		x.executor.hasCollections.Store(true)
	}
	x.respond(response)
}
