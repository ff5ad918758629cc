package commands

import shardcmd "github.com/miruvor/miruvor/shard/command"

const (
	// The stores set these limits.
	MaxKeyBytes   = shardcmd.MaxKey
	MaxValueBytes = shardcmd.MaxValue
	// redisValueBytes is the size of Redis's largest string. An offset beyond it is an error there too.
	redisValueBytes = 512 << 20

	// defaultScanCount and maxScanCount bound one call of SCAN, HSCAN, SSCAN or ZSCAN. COUNT is only a hint in Redis too.
	// Redis's default is 10, but here each call is a round to all shards, and redis-cli --bigkeys sets no COUNT.
	defaultScanCount = 100
	maxScanCount     = 10_000

	// maxKeptRequests is the most requests for which a planner keeps room between commands.
	maxKeptRequests = 256
	// queuedCommandOverhead is roughly what a command that runs later takes beside its arguments.
	queuedCommandOverhead = 256
)

// Single commands.
const (
	// sortKeysPerRead bounds the derived keys that are built at once.
	sortKeysPerRead = 1024
	// geoPageMembers is how many members a geo search reads at once. They must fit into the reply of one op.
	geoPageMembers = 1024
	// maxLCSPairs bounds the product of the lengths in LCS, as in Redis.
	maxLCSPairs = redisValueBytes / 4
	// lcsPairsPerPace is how many pairs of bytes LCS compares for the cost of about one request.
	lcsPairsPerPace = 8192
	// defaultTrimLimit bounds trimming with "~", as in Redis.
	defaultTrimLimit = 10_000
	// Redis's defaults for the COUNT of XAUTOCLAIM and XINFO STREAM.
	defaultAutoClaims = 100
	defaultInfoCount  = 10
	// maxConsumersAtQuota bounds the consumers of a group at a quota. A worker that restarts often has a
	// new name, so some must be allowed.
	maxConsumersAtQuota = 128
)

// The memory that composed commands are charged.
const (
	// decodedValueBytes is about what a collection.Value takes.
	decodedValueBytes = 96
	// resultOverhead is about what a string takes beside its bytes, until it is in a reply or an op.
	resultOverhead = 160
	// scoredMemberBytes is about what a member takes in a growing slice or map, beside its own bytes.
	scoredMemberBytes = 72
)
