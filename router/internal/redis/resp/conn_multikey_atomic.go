package resp

import (
	"slices"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// The values of Config.MultiKey.
const (
	MultiKeyAtomic = "atomic"
	MultiKeyPerKey = "per-key"
)

// keyGroup makes a command such as MSET or MGET atomic (X15). It groups the command's requests, so that they are
// executed together as one execute.Command.
//
// The batch holds one request per key, just as for a command that is not atomic. So the code for ordering,
// permissions, memory and tracking needs no special case.
type keyGroup struct {
	slots []*slot // the consecutive elements of batch.slots that hold the command's requests
}

// planMultiKey starts a command such as MGET, MSET or DEL, which applies one operation to each of its keys. It
// decides whether the command is atomic, and whether it runs as a whole or in parts.
func (c *conn) planMultiKey(cmd *command, q wire.Command) {
	keys := cmd.countKeys(q.Args)
	atomic, err := c.server.executor.IsAtomic(cmd.Name, keys)
	if err != nil {
		c.reject(q, err)
		return
	}
	var group *keyGroup
	if atomic {
		group = &keyGroup{}
	}
	if c.batch.takesWhole(keys) {
		c.plan(cmd, q, group)
		return
	}
	if group == nil && !slices.ContainsFunc(q.Args, func(arg []byte) bool { return len(arg) > wire.LongArgBytes }) {
		c.runInChunks(cmd, q)
		return
	}
	if err := c.chargeKeys(&q.Bytes, keys); err != nil {
		c.reject(q, err)
		return
	}
	c.plan(cmd, q, group)
}
