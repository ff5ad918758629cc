package resp

import (
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// The values of Config.MultiKey.
const (
	MultiKeyAtomic = "atomic"
	MultiKeyPerKey = "per-key"
)

// keyGroup makes a command such as MSET or MGET atomic (X15).
//
// The command is planned as one request per key, and each request takes a slot of the batch as usual. So the code for
// ordering, permissions, memory, WATCH and tracking needs no special case. The only difference is that the slots
// start together, as one execute.Command.
type keyGroup struct {
	slots []*slot // the slots of the command's requests, which are consecutive in the batch
}

// planMultiKey plans a command whose keys are independent.
func (c *conn) planMultiKey(cmd *command, q wire.Command) {
	server, keys := c.server, cmd.countKeys(q.Args)
	var group *keyGroup
	if server.executor.CanBeAtomic(keys, int64(q.Bytes+keys*requestBytes) <= server.budget.Max, c.database.Namespace.OneShard()) {
		group = &keyGroup{}
	}
	if c.batch.takesWhole(keys) {
		c.plan(cmd, q, group)
		return
	}
	if group == nil {
		c.runInChunks(cmd, q)
		return
	}
	if errText := c.chargeKeys(&q.Bytes, keys); errText != "" {
		c.reject(q, errText)
		return
	}
	c.plan(cmd, q, group)
}
