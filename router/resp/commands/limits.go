package commands

import shardcmd "github.com/miruvor/miruvor/shard/command"

const (
	// The stores set these limits.
	MaxKeyBytes   = shardcmd.MaxKey
	MaxValueBytes = shardcmd.MaxValue

	// defaultScanCount and maxScanCount bound one call of SCAN, HSCAN, SSCAN or ZSCAN. COUNT is only a hint in Redis too.
	defaultScanCount = 10
	maxScanCount     = 10_000

	// maxKeptRequests is the most requests for which a planner keeps room between commands.
	maxKeptRequests = 256
)
