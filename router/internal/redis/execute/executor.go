package execute

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/transact"
)

// Store is the Executor's access to the cluster. It sends each request to the shards that hold the request's keys.
type Store interface {
	// Start executes a request, and calls respond() exactly once, possibly before Start returns. respond() must not
	// block. Do not modify a request after passing it to Start.
	Start(ctx context.Context, r *kvpb.Request, respond func(*kvpb.Response))
	// Timeout returns how long Start retries a request. If a command needs several requests, they share one such
	// timeout.
	Timeout() time.Duration
	// StartUntil is like Start, but gives up at the given deadline instead of waiting for the whole timeout.
	StartUntil(ctx context.Context, r *kvpb.Request, deadline time.Time, respond func(*kvpb.Response))
	// StartTxn is like Start, but executes a Txn or an atomic batch that may span several shards. The size limits for
	// transactions apply (X16, X30).
	StartTxn(ctx context.Context, r *kvpb.Request, o transact.Options, respond func(transact.Result))
}

// Config connects an Executor to the router.
type Config struct {
	Store  Store
	Runner *optimistic.Runner
	// Budget is the memory for commands and replies.
	Budget *budget.Budget
	// Sample adds a request to the router's load statistics. The Executor calls it for requests that have run as
	// jobs, and so have not reached Config.Store under their client's identity.
	Sample func(caller *guard.Caller, r *kvpb.Request, response *kvpb.Response, extra work.Units)
	// RetryTime limits how long a transaction is retried after conflicts. During that time it may switch back and
	// forth between two strategies: running as a job, and taking locks.
	RetryTime time.Duration
	// PerKey is true if commands with several keys, such as MSET, send each key by itself and so are not atomic.
	PerKey bool
	// SplitMulti allows an EXEC without WATCH to be split into one transaction per partition hash. The EXEC is then
	// not atomic as a whole.
	SplitMulti bool
}

// Executor starts Redis commands, and chooses the strategy that each command tries first. It is safe for concurrent
// use.
type Executor struct {
	// Queued counts the requests that have run as jobs.
	Queued atomic.Int64
	// Oversized counts the commands that were too large for one Txn.
	Oversized atomic.Int64

	config Config
}

// New returns an Executor.
func New(c Config) *Executor {
	return &Executor{config: c}
}

// Client describes one connection. Its fields may change only while none of its commands is in progress.
type Client struct {
	Context context.Context
	// Caller holds the permissions and quotas of the connection's user.
	Caller *guard.Caller
	// Namespace is the ID of the namespace in which the connection works.
	Namespace uint64
	// Abandoned reports whether the client has left. It must not block.
	Abandoned func() bool

	// answerBytes is the average size of the answers in the client's last run over shards, or zero.
	answerBytes int
}

// Command describes what a client wants done. Exactly one of the fields Request, Atomic and Function is set.
type Command struct {
	Request
	// Atomic holds the single-key requests of a command such as MSET or MGET, which should take effect together. They
	// are all reads, or all the same kind of write (X15).
	Atomic []Request
	// Function is a job whose writes depend on what it reads, such as a script (T8). Executor.Start sets the job's
	// fields Context, Client, Namespace, Payer and Abandoned.
	Function *optimistic.Job

	// AnyKeys is true if the request is a Txn or an atomic batch whose keys have several hashes.
	AnyKeys bool
	// WritesOps is true if the request writes and contains an op on a collection.
	WritesOps bool
	// MayReadMuch is true if the request only reads, and has an op that may need a long read.
	MayReadMuch bool
	// Exec is true if the request is the Txn of an EXEC. If it meets a limit of a store, it runs as a job (exec.go).
	Exec bool
	// Publishes is true if that EXEC publishes a message after its commit, which a limit must prevent like a write.
	Publishes bool
	// KeepsEachWrite is true if the request combines several writes to the same key, and so should not run as a job.
	// A job would commit only the last write, but watch streams and keyspace events must show every write (X25).
	//
	// The flag is ignored if the request edits a large string many times. Such a request is too expensive for a
	// store, and must run as a job (edits.go).
	KeepsEachWrite bool
	// SharedRead is true if the request is a read-only Txn that combines the reads of several commands. The Executor
	// then sends it in a way that needs no Raft log entry.
	SharedRead bool
	// Merged is true if the request combines several commands of a pipeline. Pass its response to RunsPerCommand.
	Merged bool
}

// Request pairs a request with the callback for its response. The request's permissions have already been checked.
type Request struct {
	Request *kvpb.Request
	// Known holds the response if no store needs to be asked. For example, a read of an invalid key always finds
	// nothing. The request is then not sent.
	Known *kvpb.Response
	// Respond receives the response. It is called once, on any goroutine, and must not block.
	Respond func(*kvpb.Response)
}

// Start chooses the first strategy for a command, and starts the command. The outcome is passed to Request.Respond
// for each request, or to Job.Done if the command is a job.
func (e *Executor) Start(c *Client, cmd Command) {
	switch edits := editsOf(cmd.Request.Request); {
	case cmd.Function != nil:
		e.submit(c, cmd.Function)
	case cmd.Atomic != nil:
		e.startAtomic(c, cmd.Atomic)
	case cmd.Known != nil:
		cmd.Respond(cmd.Known)
	case cmd.SharedRead:
		e.startSharedRead(c, cmd.Request)
	case cmd.AnyKeys, cmd.WritesOps, cmd.MayReadMuch, cmd.Exec, edits.repeated:
		x := e.newExecution(c, cmd.Request)
		x.anyKeys, x.mayReadMuch, x.edits = cmd.AnyKeys, cmd.MayReadMuch, edits
		x.exec, x.publishes, x.merged = cmd.Exec, cmd.Publishes, cmd.Merged
		if !cmd.AnyKeys {
			x.ops = cmd.WritesOps
		}
		x.start(cmd.KeepsEachWrite)
	// Any other request, such as GET or SET, has no fallback strategy. Send it directly, which saves allocating the
	// state that tracks strategies.
	default:
		e.config.Store.Start(c.Context, cmd.Request.Request, cmd.Respond)
	}
}

// Do is like Start for a single request, but waits for the response and returns it. It ignores Request.Respond.
func (e *Executor) Do(c *Client, cmd Command) *kvpb.Response {
	responses := make(chan *kvpb.Response, 1)
	cmd.Respond = func(r *kvpb.Response) { responses <- r }
	e.Start(c, cmd)
	return <-responses
}

// submit fills in the client's identity in a job, and passes the job to the runner.
func (e *Executor) submit(c *Client, j *optimistic.Job) {
	j.Context, j.Client, j.Abandoned = c.Context, c, c.Abandoned
	j.Namespace, j.Evictable = c.Namespace, c.Caller.InCache()
	if c.Caller.Metered() {
		j.Payer = c.Caller
	}
	e.config.Runner.Submit(j)
}
