package resp

import (
	"bytes"

	"github.com/miruvor/miruvor/router/resp/commands"
)

// The values of Config.Pipelines.
const (
	// PipelinesConcurrent runs the pipelined commands of different keys at the same time.
	PipelinesConcurrent = "concurrent"
	// PipelinesOrdered starts a command only when those before it are complete, as Redis does.
	PipelinesOrdered = "ordered"
)

// keepsTotalOrder reports whether a command can join the batch without passing any other. That holds for
// commands on one key, which share a request that the shard applies in order.
func (b *batch) keepsTotalOrder(requests []commands.KeyRequest) bool {
	if b.empty() || len(requests) == 0 {
		return true
	}
	if b.calls[len(b.calls)-1].refs == 0 { // it acts when its reply is written, as PUBLISH does
		return false
	}
	first, next := b.slots[0], &requests[0]
	return b.used == 1 && len(requests) == 1 && !first.WholeTag && !next.WholeTag && bytes.Equal(first.Key, next.Key)
}
