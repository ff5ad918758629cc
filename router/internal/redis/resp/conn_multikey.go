package resp

import (
	"iter"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// runInChunks runs a command with many keys, such as MGET, in parts. From each part's responses it keeps only what
// the reply needs. Building the requests for all keys at once would be costly, because a request takes twenty times
// the memory of a short key.
func (c *conn) runInChunks(cmd *command, q wire.Command) {
	c.executeBatch()
	if err := c.checkChunks(cmd, q.Args); err != nil {
		c.addReply(commands.Refuses(err), q.Bytes)
		return
	}
	began, firstKey := time.Now(), q.Args[1]
	held, writes := q.Bytes, cmd.HasFlag("write")
	// To save memory, collect the values in the backing array of q.Args. This overwrites only keys that are no longer
	// needed, because their values have arrived.
	s := &commands.Summary{Values: q.Args[1:1]}
	collect := func(_ *wire.Writer, responses []*kvpb.Response) { s.Add(responses) }
	chunkKeys := func() int {
		if c.batch.takesWhole(maxBatchRequests) {
			return maxBatchRequests
		}
		return ownRequests
	}
	for requests := range c.planChunks(cmd, q.Args, chunkKeys) {
		chunk := call{reply: collect, refs: len(requests)}
		if c.tracker != nil {
			chunk.reply = c.track(cmd, requests, collect)
		}
		c.batch.add(commandPlan{requests: requests}, chunk)
		c.executeBatch()
		if !c.server.budget.TryGrow(held, q.Bytes+s.ValueBytes) {
			// It is safe to refuse the command halfway. Only reads such as MGET collect values, so a command that
			// gets here has written nothing.
			c.addReply(commands.Refuses(c.server.errNoRoom(cmd, q.Bytes+s.ValueBytes)), held)
			return
		}
		held = q.Bytes + s.ValueBytes
		if s.First == noMemory.GetError() && c.server.budget.Exceeds(held+c.batch.lastWanted) {
			c.addReply(commands.Refuses(c.server.errNoRoom(cmd, held+c.batch.lastWanted)), held)
			return
		}
		if s.Failed > 0 && !writes {
			break
		}
	}
	took := time.Since(began)
	c.meter.addTime(cmd, took)
	cmd.Summarize(&c.writer, *s)
	c.quotaDelay.explain(c.slowPart, took+c.quotaDelay.took)
	c.recordTime(cmd, c.database.Key(firstKey), took+c.quotaDelay.took)
	c.server.budget.Release(budget.Cost(held))
}

// checkChunks checks the arguments and permissions of a large command that will run in parts. It checks all keys in
// advance, so that the command does not fail these checks after some keys were written.
func (c *conn) checkChunks(cmd *command, args [][]byte) error {
	if len(args[1:])%cmd.Keys.Step != 0 {
		return wrongArity(cmd.Name)
	}
	for requests := range c.planChunks(cmd, args, func() int { return ownRequests }) {
		if c.planner.Refusal != nil {
			return c.planner.Refusal
		}
		if errText := c.permitRequests(cmd.Name, requests); errText != "" {
			return commands.Plain(errText)
		}
	}
	return nil
}

// planChunks splits the keys of a large command into chunks of chunkKeys() keys. It yields the store requests for one
// chunk at a time. The yielded slice is reused for the next chunk.
func (c *conn) planChunks(cmd *command, args [][]byte, chunkKeys func() int) iter.Seq[[]commands.KeyRequest] {
	return func(yield func([]commands.KeyRequest) bool) {
		defer c.planner.Reset()
		for rest := args[1:]; len(rest) > 0; {
			n := min(len(rest), chunkKeys()*cmd.Keys.Step)
			c.planner.Requests = c.planner.Requests[:0]
			cmd.Plan(&c.planner, slices.Concat(args[:1], rest[:n]))
			if !yield(c.planner.Requests) {
				return
			}
			clear(c.planner.Requests)
			rest = rest[n:]
		}
	}
}
