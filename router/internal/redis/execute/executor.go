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
	// Start executes a request and calls the callback exactly once, possibly before returning. The callback must not
	// block, and the request must not be modified afterwards.
	Start(ctx context.Context, r *kvpb.Request, respond func(*kvpb.Response))
	// Timeout returns how long Start retries a request. If a command needs several requests, they share one such
	// timeout.
	Timeout() time.Duration
	// StartUntil is like Start, but gives up at an earlier deadline.
	StartUntil(ctx context.Context, r *kvpb.Request, deadline time.Time, respond func(*kvpb.Response))
	// StartTxn is like Start, but for a Txn or an atomic batch whose keys may lie in any shards. Rules X16 and X30
	// limit its size.
	StartTxn(ctx context.Context, r *kvpb.Request, o transact.Options, respond func(transact.Result))
}

// Config connects an Executor to the router.
type Config struct {
	Store Store
	// Runner runs the commands that become jobs.
	Runner *optimistic.Runner
	// Sample reports a request to the router's load statistics. It is called for requests that have run as jobs,
	// because such requests do not pass through Config.Store.
	Sample func(caller *guard.Caller, key []byte, r *kvpb.Request, response *kvpb.Response)
	// RetryTime bounds how long a transaction that keeps conflicting may alternate between running as a job and taking
	// locks.
	RetryTime time.Duration
	// PerKey is true if commands with several keys, such as MSET, send each key by itself and so are not atomic.
	PerKey bool
	// SplitMulti is true if an EXEC without WATCH may run as one transaction for each hash.
	SplitMulti bool
}

// Executor chooses the first strategy of each command and starts it. It is safe for concurrent use.
type Executor struct {
	// Queued counts the requests that have run as jobs.
	Queued atomic.Int64
	// Oversized counts the commands that were too large to be atomic.
	Oversized atomic.Int64

	config Config
	// hasCollections is true once an op on a collection has succeeded.
	hasCollections atomic.Bool
}

// New returns an Executor.
func New(c Config) *Executor { return &Executor{config: c} }

// Client describes one connection. Its fields may change only while none of its commands is in progress.
type Client struct {
	Context context.Context
	// Caller holds the permissions and quotas of the connection's user.
	Caller *guard.Caller
	// Namespace is the ID of the namespace in which the connection works.
	Namespace uint64
	// Abandoned reports whether the client has left. It must not block.
	Abandoned func() bool
}

// Command describes what a client wants done. Exactly one of the fields Request, Atomic and Function is set.
type Command struct {
	Request
	// Atomic holds requests of one key each that should take effect together. They are all reads, or all the same kind
	// of write. They run separately only if they are too large or the cluster's feature level is too low (X15).
	Atomic []Request
	// Function is a job whose writes depend on what it reads, such as a script (T8). Executor.Start sets the job's
	// fields Context, Client, Namespace, Payer and Abandoned.
	Function *optimistic.Job

	// AnyKeys is true if the request is a Txn or an atomic batch whose keys have several hashes.
	AnyKeys bool
	// WritesOps is true if the request writes and contains an op on a collection.
	WritesOps bool
	// NeedsVersions is true if the response should include the versions of the keys, which WATCH needs. It matters
	// for a request that could run as a job, such as one with the field WritesOps.
	NeedsVersions bool
	// KeepsEachWrite is true if the request writes one key several times for different commands, and watches and
	// keyspace events must see each write (X25). Such a request must not become a job, which would commit only the
	// last write. The exception is a request with many edits of a large string (edits.go).
	KeepsEachWrite bool
	// SharedRead is true if the request is a Txn that joins the reads of several commands. If the reads are ops on
	// one key, use NthRead to get their responses.
	SharedRead bool
}

// Request is a request whose permissions have been checked, together with the receiver of its response.
type Request struct {
	Request *kvpb.Request
	// Known, if set, is the response. The request is then not sent to any store.
	Known *kvpb.Response
	// Respond receives the response. It is called once, on any goroutine, and must not block.
	Respond func(*kvpb.Response)
}

// Start chooses the first strategy of a command and starts the command. The outcome goes to the callback Respond of
// each request, or to the job's callback Done.
func (e *Executor) Start(c *Client, cmd Command) {
	if copiedBytes, repeats := repeatedEdits(cmd.Request.Request); repeats && cmd.Known == nil {
		e.startEdits(c, cmd, copiedBytes)
		return
	}
	e.startOrdinary(c, cmd)
}

func (e *Executor) startOrdinary(c *Client, cmd Command) {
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
	// A plain request has no fallback strategy, so no execution struct is allocated for it. That keeps GET and SET
	// cheap.
	default:
		e.config.Store.Start(c.Context, cmd.Request.Request, cmd.Respond)
	}
}

// submit fills in the client's identity in a job, and passes the job to the runner.
func (e *Executor) submit(c *Client, j *optimistic.Job) {
	j.Context, j.Client, j.Abandoned = c.Context, c, c.Abandoned
	j.Namespace = c.Namespace
	if c.Caller.Metered() {
		j.Payer = c.Caller
	}
	e.config.Runner.Submit(j)
}

// HasCollections reports whether an op on a collection has succeeded, which shows that the cluster's feature level
// supports collections.
func (e *Executor) HasCollections() bool { return e.hasCollections.Load() }
