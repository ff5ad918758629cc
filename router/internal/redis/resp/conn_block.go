package resp

import (
	"bytes"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

const errTooManyBlocked = "TRYAGAIN this router's memory limit for blocked clients is reached: " +
	"block on fewer keys, use more routers, or raise --redis-max-held-bytes"

// blockedCall is a blocking command outside MULTI and scripts, from its first try to its reply (C19, C20).
//
// Stores only say that a key has changed. The connection's goroutine pops, by trying the command's
// ordinary plan, whenever waitQueues gives it a wakeup. It does nothing else meanwhile, which gives these
// guarantees:
//
//   - One try is in flight, however many keys wake, so the command takes at most one result.
//   - A timeout, CLIENT UNBLOCK or a shutdown is noticed only between tries, so none drops an element.
//   - Every reply but null ends the command, errors too. After an unknown outcome another try would
//     hide that an element may be lost.
//   - Later commands of the connection wait.
//
// A try writes to memory, and the waiter leaves its queues before the reply is sent. So a client that
// does not read holds up no other.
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
	versions []uint64     // the version of each key that the last attempt saw; nil if unknown
	expired  <-chan time.Time
	policy   <-chan struct{} // closed when the rights must be checked again

	// CLIENT UNBLOCK uses the following fields from other connections.
	unblock   chan string   // receives the error to reply with, or "" for a null reply; its capacity is 1
	ended     chan struct{} // closed when the outcome is known
	unblocked bool          // CLIENT UNBLOCK has ended the command; valid once b.ended is closed
}

// block runs a command that can block, such as BLPOP.
func (c *conn) block(cmd *command, q wire.Command) {
	how := cmd.Blocks(q.Args)
	if how == nil {
		c.plan(cmd, q, nil)
		return
	}
	defer c.server.budget.Release(budget.Cost(q.Bytes))
	c.recordTransaction()
	c.executeBatch()
	c.flush()
	if c.err != nil {
		return
	}
	b := &blockedCall{Blocking: how, conn: c, cmd: cmd, args: q.Args, output: &wire.Writer{Proto: c.writer.Proto}}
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

// runWhileConnected runs the command under a context that ends when the client disconnects. A disconnect cancels a
// request that still waits in the router. A request that has reached a store is still awaited.
func (b *blockedCall) runWhileConnected(commandBytes int) {
	c := b.conn
	ctx := c.ctx
	c.ctx, c.batch.client.Context = c.clientCtx, c.clientCtx
	stop := c.watchHangUp(b.waiter.wake)
	b.run(commandBytes)
	stop()
	c.ctx, c.batch.client.Context = ctx, ctx
	if c.clientCtx.Err() != nil {
		c.quit = true // skip the rest of the pipeline too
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
	// An attempt may use only the first key, so check the rights for all keys now.
	if b.FirstAlone != nil && b.refuse(c.permit(c.database, b.cmd, b.args, c.batchWait())) {
		return
	}
	release, errText := c.server.reserveWaiter(b.cmd, c.caller.Owner(), b.awaited, commandBytes)
	if errText != "" {
		if !b.try(true) {
			b.refuse(errText)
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

// reserveWaiter charges the memory of a blocked command. Such commands may wait forever, so together they get only a
// part of Server.budget. The command's own size, the last argument, counts towards that part, but is already charged
// to Server.budget itself.
func (s *Server) reserveWaiter(cmd *command, owner string, keys [][]byte, commandBytes int) (release func(), errText string) {
	places := len(keys)*placeBytes + 2*commands.ArgBytes(keys)
	if s.waits.bytes.Exceeds(owner, places+commandBytes) {
		return nil, "ERR " + neverFits(cmd, "blocked clients", s.waits.bytes.Max)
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
	}, ""
}

// refuse replaces the command's reply with errText, unless errText is empty.
func (b *blockedCall) refuse(errText string) (refused bool) {
	if errText != "" {
		b.output.Reset()
		b.output.Fail(errText)
	}
	return errText != ""
}

// try runs the command without blocking, and reports whether it has a reply.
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

// execute runs a plan like a command that is alone in its batch, and keeps the reply.
func (b *blockedCall) execute(args [][]byte, plan func(*commands.Planner, [][]byte) commands.Reply) {
	c, row := b.conn, *b.cmd
	row.Plan = plan
	b.output.Reset()
	b.versions = nil
	c.planner.Refusal = ""
	c.plan(&row, wire.Command{Args: args}, nil)
	c.yieldToScripts()
	c.batch.execute(b.output)
}

// tryAgain runs the command again after a wakeup, like b.try. The argument holds the positions of the keys that may
// have changed.
func (b *blockedCall) tryAgain(wakeups []int) (done bool) {
	done = b.try(wakeups[0] == 0)
	if !done || b.NeedsKey || !bytes.HasPrefix(b.output.Buf, []byte("-WRONGTYPE")) {
		return done
	}
	// As in Redis, only a key of the right type ends the wait, even if another key then fails the command.
	return b.anyHasType(wakeups) && b.try(false)
}

// anyHasType reports whether a key at one of the given positions has, or may have, the type that the command waits
// for.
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
	return found || len(b.output.Buf) > 0 // any output means that the reads were refused
}

// versionsSeen returns the version of each key that an attempt of a blocking command has seen, or nil if the versions
// are unknown. The attempt was either one op on one key, or a job. A job's first response is its reply, and is
// followed by one response for each key that it reads.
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
