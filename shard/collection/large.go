package collection

import "github.com/miruvor/miruvor/shard/collection/tree"

// These limits replace MaxReply, MaxNodes and MaxWork for an op of a large job, whose reply travels in no message
// (X33). An op that stays within the usual limits has the same result under both.
const (
	// MaxLargeReply holds 64 MiB of elements with their framing.
	MaxLargeReply = 72 << 20
	maxLargeNodes = 4 * MaxNodes
	maxLargeWork  = 4 * MaxWork
)

func enlarged(limits tree.Limits) *tree.Limits {
	limits.Reads, limits.Work = maxLargeNodes, maxLargeWork
	return &limits
}

// NodeWork returns the work of reading a node, without that of decoding it.
func NodeWork(data []byte) int { return max(len(data), treeLimits.NodeBytes) }
