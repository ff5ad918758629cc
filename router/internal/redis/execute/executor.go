package execute

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// Store sends requests to the shards.
type Store interface {
	// Start executes r and calls respond exactly once, possibly before returning. respond must not
	// block, and r must not be modified afterwards.
	Start(ctx context.Context, r *kvpb.Request, respond func(*kvpb.Response))
	// Timeout is how long Start tries. A command that takes several requests has no more time.
	Timeout() time.Duration
	// StartUntil is Start with an earlier deadline.
	StartUntil(ctx context.Context, r *kvpb.Request, deadline time.Time, respond func(*kvpb.Response))
	// StartTxn is Start for a Txn or an atomic batch over any keys, within the limits of X16 and X30.
	StartTxn(ctx context.Context, r *kvpb.Request, o transact.Options, respond func(transact.Result))
}

// Config connects an Executor to the router.
type Config struct {
	Store  Store
	Runner *optimistic.Runner
	// Sample reports the load of a request that has run as a job, and so has not reached Store.
	Sample func(caller *guard.Caller, key []byte, r *kvpb.Request, response *kvpb.Response)
	// RetryTime is how long a defeated transaction may alternate between the queue and locks.
	RetryTime time.Duration
	// PerKey makes no command such as MSET atomic.
	PerKey bool
	// SplitMulti lets EXEC without WATCH run one transaction for each hash.
	SplitMulti bool
}

// Executor starts commands. It is safe for concurrent use.
type Executor struct {
	// Queued counts the requests that became jobs, and Oversized the commands that were too large to be atomic.
	Queued, Oversized atomic.Int64

	config         Config
	hasCollections atomic.Bool
}

// New returns an Executor.
func New(c Config) *Executor { return &Executor{config: c} }

// Client is one connection. Its fields may change only while it has no command under way.
type Client struct {
	Context context.Context
	Caller  *guard.Caller
	// Namespace is the ID of the one in which it works.
	Namespace uint64
	// Abandoned reports whether the client has left. It must not block.
	Abandoned func() bool
}

// Command is what a client wants done. Exactly one of Request, Atomic and Function is set.
type Command struct {
	Request
	// Atomic are requests of one key each, all reads or all of one kind of write, that should take
	// effect together. They do so unless the cluster's level is too low or they are too large (X15).
	Atomic []Request
	// Function decides what it writes by what it reads (T8). Start sets its Context, Client, Namespace and Abandoned.
	Function *optimistic.Job

	// AnyKeys is set if Request is a Txn or an atomic batch with several hashes.
	AnyKeys bool
	// WritesOps is set if Request writes, and holds an op on a collection.
	WritesOps bool
	// NeedsVersions is set if the response to those ops should have versions, as WATCH needs.
	NeedsVersions bool
	// KeepsEachWrite is set if Request must not become a job, which would commit only the last of several
	// writes to one key. Those of different commands must each reach watches and events (X25).
	KeepsEachWrite bool
	// SharedRead is set if Request is a Txn of the reads of several commands. For ops on one key, take
	// their responses with NthRead.
	SharedRead bool
}

// Request is a request whose rights have been checked.
type Request struct {
	Request *kvpb.Request
	// Known is the response, if no store is needed to know it.
	Known *kvpb.Response
	// Respond is called once, on any goroutine, and must not block.
	Respond func(*kvpb.Response)
}

// Start starts a command on its first way.
func (e *Executor) Start(c *Client, cmd Command) {
	switch {
	case cmd.Function != nil:
		e.submit(c, cmd.Function)
	case cmd.Atomic != nil:
		e.startAtomic(c, cmd.Atomic)
	case cmd.Known != nil:
		cmd.Respond(cmd.Known)
	case cmd.AnyKeys:
		e.newExecution(c, cmd.Request).start(cmd.KeepsEachWrite)
	case cmd.SharedRead:
		e.startSharedRead(c, cmd.Request)
	case cmd.WritesOps:
		x := e.newExecution(c, cmd.Request)
		x.ops, x.needsVersions = true, cmd.NeedsVersions
		x.start(cmd.KeepsEachWrite)
	default: // It has no second way, and so needs no state. GET and SET rely on that.
		e.config.Store.Start(c.Context, cmd.Request.Request, cmd.Respond)
	}
}

func (e *Executor) submit(c *Client, j *optimistic.Job) {
	j.Context, j.Client, j.Abandoned = c.Context, c, c.Abandoned
	j.Namespace = c.Namespace
	if c.Caller.Metered() {
		j.Payer = c.Caller
	}
	e.config.Runner.Submit(j)
}

// HasCollections reports whether a store has run an op, which shows that the cluster has their level.
func (e *Executor) HasCollections() bool { return e.hasCollections.Load() }
