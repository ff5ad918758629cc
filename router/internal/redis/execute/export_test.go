package execute

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/write"
)

// Strategy and its values let a test name the path that a command must take.
type Strategy = strategy

const (
	Direct, Queued, OnlyQueued, Persistent, Editing = direct, queued, onlyQueued, persistent, editing
	PerKey, Joined, Chained, PerCommand             = perKey, joined, chained, perCommand
	LongRead, Located                               = longRead, located
	StrategyCount                                   = strategyCount
)

// StartWith starts a request with the given strategy.
func (e *Executor) StartWith(s Strategy, c *Client, r *kvpb.Request, respond func(*kvpb.Response)) {
	request := Request{Request: r, Respond: respond}
	x := e.newExecution(c, request)
	x.strategy, x.anyKeys = s, r.GetTxn() != nil
	x.mayReadMuch = x.anyKeys && !write.TxnWrites(r.GetTxn())
	if s == perKey {
		x.atomic = []Request{request}
	}
	x.run()
}
