package resp

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/router/internal/redis/execute"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
)

// conn is one client connection, served by one goroutine.
//
// Redis runs a pipeline one command after the other, in memory. Here a command costs a round trip to a shard, so the
// commands of a pipeline must run concurrently. The client must still get its replies in order, and must not be able
// to make the router buffer without bound.
//
// runOnce repeats four steps:
//
//  1. drain parses every complete command in the input. For each command, dispatch reserves memory and checks rights
//     and quotas. It then adds the command's store requests and reply function to the batch, the set of commands that
//     will run together.
//  2. executeBatch starts the requests, and calls the reply functions in the order of the commands. It also runs
//     during step 1, whenever a command cannot join the batch. A pipeline that alternates between jobs and other
//     commands runs entirely as jobs instead (conn_batch_chain.go).
//  3. flush sends the replies that are still buffered.
//  4. read waits for more input.
//
// No command is parsed while replies are being sent, so the socket provides the backpressure.
//
// Invariants:
//
//   - Replies keep their order. While the batch holds commands, only the batch may write a reply, even an error
//     reply.
//   - Commands on one key take effect in the order of the pipeline; see batch. Commands on different keys may take
//     effect in any order, unless the pipelines are ordered; see totalOrder.
//   - The keys and rights of all requests of a command are checked before the first one starts, so a command that
//     fails these checks has no effect.
//   - The reader reserves memory for each command, and this memory is released exactly once. Normally the batch
//     releases it after the reply. For a command inside MULTI, conn.enqueue releases it. In all other cases,
//     conn.dispatch does.
//
// Other goroutines use a part of the connection while its own goroutine waits:
//
//	goroutine           uses               while the connection waits for
//	response callbacks  one slot each      the batch (conn_batch.go)
//	the job runner      the job, caller    the batch (conn_job.go)
//	the stall timer     readAhead          a write or a scan (conn_disconnect.go)
//	the pusher          writer, tracker    a command or a wakeup, if it gets pushes (conn_push.go)
//	the hang-up watcher the read deadline  the end of a blocking command (conn_hangup.go)
type conn struct {
	id      int64
	server  *Server
	net     net.Conn
	created time.Time
	caller  *guard.Caller
	slot    *listen.Slot
	// The session "jobs" creates this connection's jobs, such as script calls. It is replaced when the connection
	// changes its database.
	jobs *eval.Session
	// Before the storage quota refuses a write, the router waits for a fresh measurement of the stored data.
	// quotaWait holds the arrival time of the current batch. Any measurement begun after this time counts as fresh,
	// so the whole batch can share one measurement.
	quotaWait  guard.Wait
	quotaDelay quotaDelay // of the command that is being planned
	// catalogAfter is a moment at which all commands of the batch had arrived. It is zero until one needs the libraries.
	catalogAfter time.Time
	slowPart     *load.SlowPart
	role         connRole

	// The fields below belong to the connection's goroutine.
	ctx       context.Context
	clientCtx context.Context // ends when the client disconnects
	reader    *wire.Reader
	readAhead readAhead
	ticket    ticket
	writer    wire.Writer
	socket    *wire.SocketWriter // socket sends output without blocking. Only the goroutine that owns c.writer may use it.
	// yielder makes a busy connection yield the CPU regularly, so that it cannot starve a store in the same process.
	// Only the goroutine that owns c.writer may use this field.
	yielder   yielder
	batch     *batch
	chain     chain
	jobWait   jobWait
	meter     meter
	planner   commands.Planner
	namespace namespace  // the namespace in which the connection works (conn_namespace.go)
	hold      guard.Hold // delays the namespace's removal while commands are under way
	// database is the database of the next command. Commands that are already in the batch may use a different
	// database.
	database   *commands.Database
	quit       bool // close after the pending replies
	tx         transaction
	replies    replyMode
	subscriber *subscriber // nil without subscriptions
	tracker    *tracker    // nil without CLIENT TRACKING
	monitor    *monitor    // nil without MONITOR
	// pushing is true while a second goroutine owns c.writer in order to send pushes. The connection's own goroutine
	// waits meanwhile, for input or in a blocking command.
	pushing      bool
	publishing   publishing
	err          error // set once the connection has failed, for example in a write to the socket
	readDeadline readDeadline
	stall        *time.Timer // starts to read input in the background if a write or scan blocks
	// stalled is signaled when the goroutine started by c.stall has stopped reading input in the background.
	stalled chan struct{}
	onClose func() // cancels clientCtx

	// Other connections use the following fields for CLIENT LIST and CLIENT KILL.
	killed     atomic.Bool
	queued     atomic.Int64 // commands since MULTI; -1 outside a transaction
	active     atomic.Int64 // the connection's age at its last command, as a time.Duration
	last       atomic.Pointer[command]
	blocked    atomic.Pointer[blockedCall] // nil unless the connection waits in a blocking command
	mu         sync.Mutex
	clientInfo clientInfo

	// inbox queues the invalidations that other connections send here with the REDIRECT option of CLIENT TRACKING. It
	// is nil until the first invalidation arrives.
	inbox       atomic.Pointer[inbox]
	interrupted bool // interruptRead has cut the current read short; guarded by c.mu
}

func newConn(ctx context.Context, s *Server, nc net.Conn, id int64) *conn {
	caller := s.config.Guard.NewCaller(protocol.Redis, nc.RemoteAddr())
	caller.SetDefaultNamespace(s.config.Namespace)
	load.AttachCaller(nc.LocalAddr(), caller)
	slowPart := &load.SlowPart{}
	ctx = guard.With(load.WithSlowPart(ctx, slowPart), caller)
	c := &conn{id: id, server: s, net: nc, caller: caller, created: time.Now(), ctx: ctx, slowPart: slowPart}
	c.chain.conn = c
	socket, from := wire.InputOf(nc)
	c.readAhead = readAhead{from: countingReader{from, &s.stats.bytesIn}, budget: &s.budget}
	c.reader = wire.NewReader(&c.readAhead, &s.budget)
	c.reader.Socket = socket
	c.stalled = make(chan struct{}, 1)
	c.clientCtx, c.onClose = context.WithCancel(ctx)
	c.stall = time.AfterFunc(time.Hour, func() {
		c.handleReadAheadEnd(c.readAhead.fill())
		c.stalled <- struct{}{}
	})
	c.stall.Stop()
	c.writer = wire.Writer{Proto: 2, Flush: c.flush, Buffers: &s.buffers, OnFail: c.meter.fail, OnLimit: c.countLimitReply}
	c.socket = wire.NewSocketWriter(nc)
	c.clientInfo.proto = 2
	c.batch = newBatch(s, &execute.Client{Context: ctx, Caller: caller, Abandoned: c.hungUp}, c.flush, c.recordTime)
	c.ticket.of = s.tickets
	c.batch.meter, c.batch.ticket, c.batch.sampleRepeats = &c.meter, &c.ticket, c.sampleRepeats
	c.batch.order = totalOrder{shardOf: s.config.ShardOf, ignoresOwnWrites: c.ignoresOwnWrites}
	c.enter(guard.Namespace{})
	c.queued.Store(-1)
	load.AttachSession(nc.LocalAddr(), c)
	return c
}

// serve runs the connection's commands. It returns when the client leaves, violates the protocol or sends QUIT, or
// when the server stops.
func (c *conn) serve() {
	defer c.onClose()
	defer c.ticket.end()
	defer c.writer.Reset()
	defer c.readAhead.drop()
	defer c.reader.Abandon()
	defer c.endTransaction()
	defer c.endSubscriptions()
	defer c.closeTracking()
	defer c.endMonitor()
	if err := c.handshake(); err != nil {
		return
	}
	for c.runOnce() {
	}
}

// runOnce executes the buffered commands and reads more.
func (c *conn) runOnce() bool {
	c.jobWait = jobWait{}
	protocolErr := c.drain()
	c.recordTransaction()
	c.executeBatch()
	c.hold.Release()
	c.reviewTicket()
	if protocolErr != nil {
		c.writer.Refuse(protocolErr)
	}
	if c.tracker != nil {
		c.writeInvalidations() // Send the invalidations for the connection's own writes together with the replies.
	}
	c.flush()
	if protocolErr != nil || c.ending() || c.server.stopping.Load() {
		return false
	}
	c.awaitRoom()
	return c.read()
}

// ending reports whether the connection closes after the pending replies.
func (c *conn) ending() bool { return c.quit || c.err != nil || c.batch.order.inDoubt }

// awaitRoom delays reading a large argument while Server.budget is short of memory. A connection that already holds
// part of that budget is not delayed, because it could end up waiting for its own memory.
func (c *conn) awaitRoom() {
	if c.reader.Announced > 0 && c.reader.AtLongString() {
		c.awaitTicket()
		return
	}
	if c.reader.Announced == 0 || c.tx.open || len(c.readAhead.chunks) > 0 {
		return
	}
	if !c.server.budget.AwaitRoom(c.ctx, c.reader.Announced) {
		c.reader.SkipCommand(wire.ErrTooMuchHeld)
	}
	// Count the wait for memory as progress, which renews the read deadline. Otherwise the client could time out
	// because of a delay that the router has caused.
	c.reader.Milestones++
}

// readDeadline describes the deadline for receiving the rest of a command. Without one, a client that dies in the
// middle of a command would hold that command's memory forever.
type readDeadline struct {
	set bool // there is a deadline
	// The deadline is renewed whenever the client makes progress in sending a command. The counter reader.Milestones
	// measures this progress. milestone is the counter's value when the deadline was set, or -1 if no command had
	// begun.
	milestone int
}

// read reads more input, and reports whether the connection stays open. If a command is incomplete, the client must
// send more of it in time. Between commands, a deadline only serves to free the memory of an idle connection.
func (c *conn) read() bool {
	begun := c.reader.Begun()
	switch {
	case begun && c.readDeadline != readDeadline{true, c.reader.Milestones}:
		c.readDeadline = readDeadline{true, c.reader.Milestones}
		_ = c.net.SetReadDeadline(time.Now().Add(c.server.config.CommandTimeout))
	case !begun && c.holdsMemory():
		c.readDeadline = readDeadline{true, -1}
		_ = c.net.SetReadDeadline(time.Now().Add(min(idleTime, c.server.config.CommandTimeout)))
	case !begun && c.readDeadline.set:
		c.readDeadline = readDeadline{}
		_ = c.net.SetReadDeadline(time.Time{})
	}
	if c.server.stopping.Load() {
		// Give up before reading. Server.Stop interrupts reads by setting a deadline, but the code above may have
		// replaced that deadline, so the read could block.
		return false
	}
	// Note whether a timeout would only mean that the connection is idle. This must happen before c.fill, which may
	// clear c.readDeadline.
	idle := !begun && c.readDeadline.set
	err := c.fill()
	if err != nil && errors.Is(err, os.ErrDeadlineExceeded) && c.resumeRead() {
		return true
	}
	if idle && errors.Is(err, os.ErrDeadlineExceeded) {
		c.releaseIdleMemory()
		return true
	}
	if begun && errors.Is(err, os.ErrDeadlineExceeded) && !c.server.stopping.Load() {
		c.writer.Fail("ERR the rest of the command did not come within " + c.server.config.CommandTimeout.String())
		c.flush()
	}
	return err == nil
}

// drain parses and dispatches every command that has arrived in full.
func (c *conn) drain() error {
	for !c.ending() && !c.killed.Load() {
		c.limitCommands()
		q, ok, err := c.reader.Next()
		if err != nil || !ok {
			return err
		}
		if c.tracker != nil {
			c.tracker.beginCommand(q.Args, c.tx.open)
		}
		c.yielder.add(c.server, commandWorkBytes)
		c.dispatch(q)
		c.meter.replying, c.quotaDelay = nil, quotaDelay{}
		c.advanceReplyMode()
	}
	return nil
}

// dispatch plans a command and puts it into the batch.
func (c *conn) dispatch(q wire.Command) {
	if q.Refusal != nil {
		c.reject(q, q.Refusal)
		return
	}
	cmd, err := c.server.table.find(q.Args)
	switch {
	case err == nil:
	case isHTTP(q.Args[0]):
		c.server.warnHTTP(c.net.RemoteAddr())
		c.server.budget.Release(budget.Cost(q.Bytes))
		c.quit = true
		return
	default:
		c.reject(q, err)
		return
	}
	c.recordCommand(cmd)
	c.planner.Name, c.planner.Caller = cmd.Name, c.caller
	c.planner.Refusal = nil
	// Reserve memory for the command's store requests first, because the permission check below may already build
	// those requests.
	if err := c.chargePlan(cmd, &q); err != nil {
		c.reject(q, err)
		return
	}
	switch denied := c.admit(cmd, q.Args); {
	case denied != nil:
		c.reject(q, denied)
	case !c.server.config.Store.Ready() && !cmd.HasFlag("loading"):
		c.reject(q, errLoading)
	case c.subscribeOnly() && !cmd.whileSubscribed:
		c.reject(q, commands.Plain(errSubscribeOnly(cmd)))
	default:
		c.meter.accept(c, cmd, q.Args)
		c.start(cmd, q)
	}
}

// start queues, plans or runs a command that has passed the checks. The command's row in the table decides how.
func (c *conn) start(cmd *command, q wire.Command) {
	switch {
	case c.tx.open && !cmd.immediate:
		c.enqueue(cmd, q)
	case cmd.Blocks != nil:
		c.block(cmd, q)
	case cmd.Summarize != nil:
		c.planMultiKey(cmd, q)
	case cmd.Plan != nil:
		c.plan(cmd, q, nil)
	case cmd.control != nil:
		cmd.control(c, q)
	case cmd.local != nil:
		c.addPlan(commandPlan{reply: c.local(cmd, q.Args), publishes: cmd.preview != nil}, q.Bytes)
		c.quit = cmd.ends
	case cmd.configure != nil:
		c.addReply(commands.OKUnless(cmd.configure(c, q.Args)), q.Bytes)
	default:
		c.runAlone(invocation{cmd, q.Args})
		c.server.budget.Release(budget.Cost(q.Bytes))
	}
}

// runAlone runs a command after all earlier ones were answered.
func (c *conn) runAlone(in invocation) {
	c.executeBatch()
	if c.batch.order.inDoubt {
		c.writer.Refuse(commands.ErrorOf(notRun.GetError()))
		return
	}
	began := time.Now()
	c.meter.failure = ""
	in.run(c, &c.writer)
	took := time.Since(began)
	c.meter.addTime(in.cmd, took)
	if in.cmd.needs.metered || in.cmd.lists != nil { // the others may wait on purpose
		c.reportIfSlow(in.cmd, nil, took)
	}
}

// isHTTP reports whether a command is really the POST or Host line of an HTTP request. Any web page can make a
// browser send such a request, and its body would run as commands. So the caller closes the connection, as Redis
// does.
func isHTTP(name []byte) bool {
	return bytes.EqualFold(name, []byte("post")) || bytes.EqualFold(name, []byte("host:"))
}

// plan builds a command's store requests and adds them to the batch. The keyGroup is nil unless the requests must
// take effect atomically.
func (c *conn) plan(cmd *command, q wire.Command, group *keyGroup) {
	if cmd.Solo {
		c.executeBatch()
	}
	c.planner.Alone = true
	r := cmd.Plan(&c.planner, q.Args)
	if c.server.refusesReturningWrite(c.planner.Requests) {
		c.planner.Refusal = wire.ErrTooMuchHeld
	}
	if c.planner.Refusal == nil {
		c.planner.Refusal = commands.Plain(c.permitRequests(cmd.Name, c.planner.Requests))
	}
	if c.planner.Refusal != nil {
		r = commands.Refuses(c.planner.Refusal)
		c.planner.Requests = nil
	} else if c.tracker != nil {
		r = c.track(cmd, c.planner.Requests, r)
	}
	p := commandPlan{requests: c.planner.Requests, group: group, reply: r}
	if c.planner.NeedsJob && c.planner.Refusal == nil {
		step := eval.Step{Requests: c.planner.Requests, Reply: r}
		p = c.planJob(c.jobs.CommandJob(c.database.Keys(cmd.keysOf(q.Args)), step))
		// The job keeps the slice of requests, so the planner must not reuse the slice for the next command.
		c.planner.Requests = nil
	}
	c.addPlan(p, q.Bytes)
	c.planner.Reset()
	if cmd.Solo {
		c.executeBatch()
	}
}

// local returns the reply function for a command that needs no store, such as PING. The command runs only when this
// function is called to write its reply.
func (c *conn) local(cmd *command, args [][]byte) commands.Reply {
	return func(w *wire.Writer, _ []*kvpb.Response) { cmd.local(c, w, args) }
}
