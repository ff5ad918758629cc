package execute

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/write"
)

// Strategy and its values let a test name the path that a command must take.
type Strategy = strategy

const (
	Direct, Queued, OnlyQueued, Persistent, Editing = direct, queued, onlyQueued, persistent, editing
	Joined, Chained, PerCommand                     = joined, chained, perCommand
	LongRead, Located                               = longRead, located
	StrategyCount                                   = strategyCount
)

// StartWith starts a request with the given strategy.
func (e *Executor) StartWith(s Strategy, c *Client, r *kvpb.Request, respond func(*kvpb.Response)) {
	x := e.newExecution(c, Request{Request: r, Respond: respond})
	x.strategy, x.anyKeys = s, r.GetTxn() != nil
	x.mayReadMuch = x.anyKeys && !write.TxnWrites(r.GetTxn())
	x.run()
}
