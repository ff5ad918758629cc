package resp

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

var errTooManyBlocked = errors.New("TRYAGAIN this router's memory limit for blocked clients is reached: " +
	"block on fewer keys, use more routers, or raise --redis-max-held-bytes")

// blockedCall is one call of a blocking command, such as BLPOP, outside MULTI and scripts (C19, C20).
//
// Stores do not pop for a blocked client. They only report that a key has changed. waitQueues then wakes the
// connection's goroutine, which attempts the command again without blocking. That goroutine does nothing else until
// the command ends. These rules hold:
//
//   - Only one attempt is in flight, however many keys change, so the command takes at most one result.
//   - A timeout, CLIENT UNBLOCK or a shutdown is noticed only between attempts, so no popped element is lost.
//   - An attempt with an unknown outcome is not repeated. It may have popped an element, so the client must get the
//     error.
//   - Later commands of the connection wait.
//
// The reply is buffered, and is sent only after the command has left the wait queues. So a client that does not read
// its reply delays no other client.
type blockedCall struct {
	*commands.Blocking
	conn *conn
	cmd  *command
	args [][]byte
	// awaited holds each key of the command with its database prefix. An element is nil if the key is invalid in the
	// database.
	awaited [][]byte
	waiter  waiter

	output   *wire.Writer // holds the command's reply in memory
	versions []uint64     // each key's version when the command was last tried; nil if unknown
	expired  <-chan time.Time
	// The channel "policy" is closed when the access policy changes. The user's right to run the command must then be
	// checked again.
	policy <-chan struct{}

	// The channel "unblock" receives a CLIENT UNBLOCK from another connection, and has capacity 1. The string is the
	// error reply for the blocked client, or "" for a null reply. The sender learns the outcome from b.ended and
	// b.unblocked.
	unblock   chan string
	ended     chan struct{} // closed when the blocking command has ended
	unblocked bool          // CLIENT UNBLOCK has ended the command; valid once b.ended is closed
}

func (c *conn) block(cmd *command, q wire.Command) {
	how := cmd.Blocks(q.Args)
	if how == nil {
		c.plan(cmd, q, nil)
		return
	}
	defer c.server.budget.Release(budget.Cost(q.Bytes))
	c.recordTransaction()
	c.executeBatch()
	c.reviewTicket()
	c.flush()
	if c.err != nil {
		return
	}
	b := &blockedCall{Blocking: how, conn: c, cmd: cmd, args: q.Args, output: &wire.Writer{Proto: c.writer.Proto, OnLimit: c.countLimitReply}}
	b.awaited = storableKeys(c.database, how.Keys)
	b.waiter.caller = c.caller
	b.waiter.woken = make(chan struct{}, 1)
	if b.Queue.Alone {
		b.Queue.Client = c.id
	}
	b.runWhileConnected(q.Bytes)
	if reply := b.output.Buf; len(reply) > 0 {
		// Charge the reply's memory even if that exceeds Server.budget. Dropping the reply would lose the popped
		// element.
		c.server.budget.ForceAcquire(budget.Cost(len(reply)))
		c.writer.Raw(reply)
		c.server.budget.Release(budget.Cost(len(reply)))
	}
}

func storableKeys(db *commands.Database, keys [][]byte) [][]byte {
	if !slices.ContainsFunc(keys, db.Invalid) {
		return db.Keys(keys)
	}
	full := make([][]byte, len(keys))
	for i, key := range keys {
		if !db.Invalid(key) {
			full[i] = db.Key(key)
		}
	}
	return full
}

// runWhileConnected runs the blocking command until it ends or the client disconnects. A disconnect cancels a request
// that has not left the router yet. If the request has reached a store, the method waits for the response.
func (b *blockedCall) runWhileConnected(commandBytes int) {
	c := b.conn
	ctx := c.ctx
	c.ctx, c.batch.client.Context = c.clientCtx, c.clientCtx
	stop := c.watchHangUp(b.waiter.wake)
	b.run(commandBytes)
	stop()
	c.ctx, c.batch.client.Context = ctx, ctx
	if c.clientCtx.Err() != nil {
		c.quit = true // The client has disconnected, so do not run the rest of its pipeline.
	}
}

func (b *blockedCall) run(commandBytes int) {
	c, queues := b.conn, &b.conn.server.waits
	if b.Timeout > 0 {
		timer := time.NewTimer(b.Timeout)
		defer timer.Stop()
		b.expired = timer.C
	}
	b.policy = c.server.config.Guard.Changed()
	// If b.FirstAlone is set, the command may succeed on its first key without touching the others. The rights to the
	// other keys would then go unchecked, so check all keys now.
	if b.FirstAlone != nil && b.refuse(c.permit(c.database, b.cmd, b.args, c.batchWait())) {
		return
	}
	release, err := c.server.reserveWaiter(b.cmd, c.caller.Owner(), b.awaited, commandBytes)
	if err != nil {
		if !b.try(true) {
			b.refuse(err)
		}
		return
	}
	defer release()
	queues.join(&b.waiter, b.awaited, b.Queue)
	defer queues.leave(&b.waiter)
	if b.try(true) {
		return
	}
	defer b.announce()()
	for {
		queues.foundNothing(&b.waiter, b.versions)
		wakeups := b.awaitWakeup()
		if wakeups == nil || b.tryAgain(wakeups) {
			return
		}
		queues.emptyTries.Add(1)
	}
}

// reserveWaiter reserves the memory that a blocked command needs while it waits. The memory counts against the
// server's overall limit. Blocked commands may wait forever, so they also have a limit of their own, s.waits.bytes.
//
// commandBytes is the size of the command itself. It is added only to s.waits.bytes, because the overall limit
// already includes it.
func (s *Server) reserveWaiter(cmd *command, owner string, keys [][]byte, commandBytes int) (release func(), err error) {
	places := len(keys)*placeBytes + 2*commands.ArgBytes(keys)
	if s.waits.bytes.Exceeds(owner, places+commandBytes) {
		return nil, commands.ErrorOf(neverFits(cmd, "blocked clients", s.waits.bytes.Max))
	}
	if !s.waits.bytes.TryAcquire(owner, places+commandBytes) {
		return nil, withShare(errTooManyBlocked, &s.waits.bytes, owner)
	}
	if !s.acquireLasting(owner, places) {
		s.waits.bytes.Release(owner, places+commandBytes)
		return nil, withShare(errTooManyBlocked, &s.lasting, owner)
	}
	return func() {
		s.budget.Release(places)
		s.lasting.Release(owner, places)
		s.waits.bytes.Release(owner, places+commandBytes)
	}, nil
}

// refuse replaces the command's reply with err, unless that is nil.
func (b *blockedCall) refuse(err error) (refused bool) {
	if err != nil {
		b.output.Reset()
		b.output.Refuse(err)
	}
	return err != nil
}

// try attempts the command without blocking. It returns true if the command has a result or an error, and false if it
// must go on waiting.
//
// Pass true if the command's first key probably has an element. The method then starts with a cheaper attempt on that
// key alone.
func (b *blockedCall) try(firstKeyIsLikely bool) (done bool) {
	if b.FirstAlone != nil && firstKeyIsLikely && b.tryWith(b.FirstAlone) {
		return true
	}
	return b.tryWith(b.args)
}

func (b *blockedCall) tryWith(args [][]byte) (done bool) {
	plan := b.cmd.Plan
	if b.Plan != nil {
		plan = b.Plan
	}
	b.execute(args, func(p *commands.Planner, args [][]byte) commands.Reply {
		r := plan(p, args)
		return func(w *wire.Writer, responses []*kvpb.Response) {
			b.versions = versionsSeen(responses, len(b.Keys))
			r(w, responses)
		}
	})
	switch string(b.output.Buf[:min(len(b.output.Buf), len("*-1"))]) {
	case "*-1", "$-1", "_\r\n":
		b.output.Reset()
		return false
	}
	if b.conn.clientCtx.Err() != nil && b.cmd.HasFlag("write") && b.output.Buf[0] != '-' {
		b.conn.server.waits.abandoned.Add(1)
	}
	return true
}

// execute calls the given function to build store requests, runs those requests at once, and stores the reply in
// b.output.
func (b *blockedCall) execute(args [][]byte, plan func(*commands.Planner, [][]byte) commands.Reply) {
	c, row := b.conn, *b.cmd
	row.Plan = plan
	b.output.Reset()
	b.versions = nil
	c.planner.Refusal = nil
	c.plan(&row, wire.Command{Args: args}, nil)
	c.yieldToScripts()
	c.batch.execute(b.output)
}

// tryAgain retries the blocked command after some of its keys may have changed, and reports whether the command has
// ended. The argument holds the indexes of those keys in b.Keys.
func (b *blockedCall) tryAgain(wakeups []int) (done bool) {
	done = b.try(wakeups[0] == 0)
	if !done || b.NeedsKey || !bytes.HasPrefix(b.output.Buf, []byte("-WRONGTYPE")) {
		return done
	}
	// The retry has failed with WRONGTYPE. Check the types of the keys that woke the command. If they all have the
	// wrong type, keep waiting, as Redis does. Otherwise try the command once more, and let even WRONGTYPE be its
	// reply.
	return b.anyHasType(wakeups) && b.try(false)
}

// anyHasType reads the keys at the given indexes of b.Keys. It reports whether any of them has the type that the
// command needs, such as a list for BLPOP. It also returns true if a read fails.
func (b *blockedCall) anyHasType(wakeups []int) (found bool) {
	b.execute(b.args, func(p *commands.Planner, _ [][]byte) commands.Reply {
		for _, nth := range wakeups {
			p.Head(b.Keys[nth])
		}
		return func(_ *wire.Writer, responses []*kvpb.Response) {
			found = slices.ContainsFunc(responses, func(r *kvpb.Response) bool {
				return r.GetError() != nil || collection.Type(r.GetGet().GetType()).String() == b.Queue.TypeName
			})
		}
	})
	// If b.output is not empty, it holds an error, because the reads were refused. The keys' types are then unknown,
	// so assume that some key has the right type.
	return found || len(b.output.Buf) > 0
}

// versionsSeen extracts the version of each key from the responses to one attempt of a blocking command. It returns
// nil if the versions are unknown. An attempt that ran as a single op has one response. An attempt that ran as a job
// has the job's reply first, and then one response for each key.
func versionsSeen(responses []*kvpb.Response, keys int) (versions []uint64) {
	switch {
	case commands.Failure(responses) != nil:
	case len(responses) == 1 && keys == 1:
		return []uint64{max(responses[0].GetGet().GetVersion(), responses[0].GetGeneric().GetVersion())}
	case len(responses) > keys:
		for _, r := range responses[1 : 1+keys] {
			versions = append(versions, r.GetGet().GetVersion())
		}
	}
	return versions
}
