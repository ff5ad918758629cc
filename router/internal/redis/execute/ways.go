package execute

import (
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/write"
)

// way is a way to commit.
type way uint8

const (
	// noWay ends the command with the result that it has.
	noWay way = iota
	// direct sends the request to the stores. A transaction gives up at the first lock that aborts it.
	direct
	// queued runs the request as a job, which shares its commit with others on the same keys (queue.go).
	queued
	// onlyQueued is queued for a request whose result no shard could keep. It must never reach the stores as it is (C12).
	onlyQueued
	// persistent is direct, but a transaction goes on trying locks until its deadline.
	persistent
	// sharedRead reads several ops of one key at one moment (reads.go).
	sharedRead
	// perKey sends each request of the command by itself, which is not atomic (atomic.go, reads.go).
	perKey
	// joined is one Txn for several commands of an ordered pipeline (X28). It has taken the ways above.
	joined
	// perCommand starts each of those commands by itself, after the previous one has ended.
	perCommand
)

// nextWays has every change of way (X15). It has no column for transact.NotRefused: after a success or
// an unknown outcome there is no next way (X10).
var nextWays = map[way]map[transact.Refusal]way{
	// Transactions over shards that want the same keys abort each other, and with enough of them hardly
	// any commits. Jobs share a commit instead. A job also reads first, and so needs no result kept (C12).
	direct: {
		transact.LockedOut: queued, transact.ResultNotKept: queued,
		transact.Unavailable: perKey, transact.Unimplemented: perKey, transact.TooLarge: perKey,
	},
	// A job can fail where locks would not. Plain writes can defeat each of its runs, it needs memory for
	// the values that it reads, and it holds less than a transaction does.
	queued: {
		transact.Busy:       direct,
		transact.CrossShard: persistent, transact.TooLarge: persistent, transact.ResultNotKept: persistent,
		transact.Unimplemented: perKey,
	},
	onlyQueued: {transact.Busy: onlyQueued},
	persistent: {transact.Unavailable: perKey, transact.Unimplemented: perKey, transact.TooLarge: perKey},
	sharedRead: {transact.Unimplemented: perKey, transact.TooLarge: perKey},
	// The refusal may be due to the size of the whole, to the cluster's level, or to only one command.
	joined: {
		transact.TooLarge: perCommand, transact.ResultNotKept: perCommand,
		transact.Unimplemented: perCommand, transact.CrossShard: perCommand, transact.NotAllowed: perCommand,
	},
}

// after returns the way that follows a result.
func (w way) after(result transact.Result) way { return nextWays[w][result.Refusal()] }

// RunsPerCommand reports whether the commands that a connection has joined into one Txn must start again,
// one after the other. They have then had no effect.
func RunsPerCommand(response *kvpb.Response) bool {
	return joined.after(transact.Result{Response: response}) == perCommand
}

// execution is a command that may change its way: a transaction over any keys, or a write with ops.
//
// It is on one way at a time. Each way ends with one call of handle, which responds or takes the next.
// All ways share one deadline. Only direct and queued can follow each other, and onlyQueued itself.
// Config.RetryTime bounds that.
type execution struct {
	executor *Executor
	client   *Client
	user     string
	request  *kvpb.Request
	respond  func(*kvpb.Response)
	deadline time.Time

	atomic        []Request // is set if request was made of these
	quiet         bool      // see transact.Options
	ops           bool      // is set for a write with ops, which has one hash and takes no locks
	needsVersions bool

	way      way
	queuedAt time.Time // is when it first became a job
	lastTry  bool      // is set if it may not become a job again
}

func (e *Executor) newExecution(c *Client, r Request) *execution {
	return &execution{
		executor: e, client: c, user: c.Caller.Name(), request: r.Request, respond: r.Respond,
		deadline: time.Now().Add(e.config.Store.Timeout()),
	}
}

func (x *execution) start(withoutJob bool) {
	switch needsJob := write.ResultCannotBeKept(x.request); {
	case needsJob && withoutJob:
		x.finish(kvpb.ErrorResponse(write.ResultNotKept()))
		return
	case needsJob:
		x.way = onlyQueued
	case withoutJob:
		x.way = persistent
	case !x.needsVersions && x.writesQueuedKeys(): // the results of a job have no versions
		x.way = queued
	default:
		x.way = direct
	}
	x.run()
}

func (x *execution) run() {
	switch x.way {
	case queued, onlyQueued:
		x.enqueue()
	case perKey:
		x.executor.startPerKey(x.client, x.atomic)
	default:
		x.send()
	}
}

// send gives the request to the stores. A Redis reply shows no versions.
func (x *execution) send() {
	store, ctx := x.executor.config.Store, x.client.Context
	switch {
	case !x.ops:
		o := transact.Options{Quiet: x.quiet, NoVersions: true, Until: x.deadline}
		if x.way == direct {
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

// handle gets the result of the current way. It must not block.
func (x *execution) handle(result transact.Result) {
	next := x.way.after(result)
	if !x.mayTake(next) {
		x.finish(result.Response)
		return
	}
	x.way = next
	if next == perKey {
		x.executor.noteNotAtomic(result.Refusal())
	}
	if next == queued && !x.client.Caller.LimitsStorage() {
		x.run()
		return
	}
	go x.run() // sending may block, and so may a quota of storage
}

// mayTake reports whether a way of the table is open to this command.
func (x *execution) mayTake(next way) bool {
	switch next {
	case direct:
		return time.Until(x.deadline) > x.executor.config.Store.Timeout()/lastTryShare
	case queued, onlyQueued:
		return !x.lastTry
	case persistent:
		return true
	case perKey:
		return x.atomic != nil
	case noWay, sharedRead, joined, perCommand:
	}
	return false
}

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
