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
	// direct sends the request to the stores. A transaction over several shards gives up the first time that another
	// transaction's lock aborts it.
	direct
	// queued runs the request as a job, which shares its commit with other jobs on the same keys (queue.go).
	queued
	// onlyQueued runs the request as a job, with no fallback. It is for a request whose result is too large for a
	// shard to keep for retries. Such a request must never be sent to the stores directly (C12).
	onlyQueued
	// persistent sends the request to the stores. Unlike under the strategy direct, a transaction retries after lock
	// conflicts until its deadline.
	persistent
	// sharedRead runs the reads of several commands as one read-only Txn (atomic.go).
	sharedRead
	// perKey sends each request of the command by itself, which is not atomic (atomic.go).
	perKey
	// joined runs several commands of an ordered pipeline as one Txn (X28). Package resp chooses it. The Txn itself
	// goes through the strategies above, and nextStrategies[joined] applies to its final result.
	joined
	// perCommand runs the commands of a pipeline one after the other, after the Txn that joined them was refused.
	// Package resp implements this strategy.
	perCommand
)

// nextStrategies maps a strategy and the refusal that has ended it to the next strategy (X15). It has no entry for
// transact.NotRefused, because nothing may run again after a success or an unknown outcome (X10).
var nextStrategies = map[strategy]map[transact.Refusal]strategy{
	// Cross-shard transactions that need the same keys abort each other, and under heavy contention hardly any of
	// them succeeds. Jobs avoid that by sharing a commit. A job also computes its result in the router, so no shard
	// needs to keep the result for retries (C12).
	direct: {
		transact.LockedOut: queued, transact.ResultNotKept: queued,
		transact.Unavailable: perKey, transact.Unimplemented: perKey, transact.TooLarge: perKey,
	},
	// A job can fail where a transaction with locks would not: each of its runs can conflict, it needs memory for
	// the values that it reads, and its size limits are lower.
	queued: {
		transact.Busy:       direct,
		transact.CrossShard: persistent, transact.TooLarge: persistent, transact.ResultNotKept: persistent,
		transact.Unimplemented: perKey,
	},
	onlyQueued: {transact.Busy: onlyQueued},
	persistent: {transact.Unavailable: perKey, transact.Unimplemented: perKey, transact.TooLarge: perKey},
	sharedRead: {transact.Unimplemented: perKey, transact.TooLarge: perKey},
	// The refusal may be due to the size of the joined Txn, to the cluster's feature level, or to just one of the
	// commands.
	joined: {
		transact.TooLarge: perCommand, transact.ResultNotKept: perCommand,
		transact.Unimplemented: perCommand, transact.CrossShard: perCommand, transact.NotAllowed: perCommand,
	},
}

// after returns the strategy that follows s after the given result, or noStrategy if the result is final.
func (s strategy) after(result transact.Result) strategy { return nextStrategies[s][result.Refusal()] }

// RunsPerCommand takes the response to a Txn that joins several commands of a connection. It reports whether the
// connection must run those commands again, one after the other. If so, the Txn has had no effect.
func RunsPerCommand(response *kvpb.Response) bool {
	return joined.after(transact.Result{Response: response}) == perCommand
}

// execution is a command that may change its strategy: a transaction over any keys, or a write with ops on
// collections.
//
// The method start chooses the first strategy, and the method run carries it out. The result goes to the method
// handle, which either responds to the client or runs the next strategy from nextStrategies.
//
// Invariants:
//
//   - Only one strategy is in progress at a time. The execution belongs to the goroutine that has received the latest
//     result, so it needs no lock.
//   - A further strategy starts only after a refusal, so the command takes effect at most once (X10).
//   - All strategies share one deadline.
//   - There are only two cycles: the strategies direct and queued can alternate, and onlyQueued can repeat.
//     Config.RetryTime bounds both cycles.
type execution struct {
	executor *Executor
	client   *Client
	// user is the name of the client's user when the command started.
	user     string
	request  *kvpb.Request
	respond  func(*kvpb.Response)
	deadline time.Time

	// atomic holds the original requests if the field request is a Txn that was built from Command.Atomic.
	atomic []Request
	// quiet is true if the stores need not return the results of the writes; see transact.Options.
	quiet bool
	// ops is true for a write with ops on collections. Such a write has one hash and takes no locks.
	ops bool
	// needsVersions is true if the response should have versions. A job's response has none, so the command avoids
	// starting as a job.
	needsVersions bool

	// strategy is the strategy in progress.
	strategy strategy
	// queuedAt is when the command first became a job, or zero if it never has.
	queuedAt time.Time
	// noMoreJobs is true if the command may not become a job again.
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

// send passes the request to the stores. A transaction does not ask for versions, because no Redis reply shows them.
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

// mayUse reports whether this command may use the strategy that nextStrategies proposes.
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
