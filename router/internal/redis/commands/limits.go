package commands

import shardcmd "github.com/miruvor/miruvor/shard/command"

const (
	// The stores set these limits.
	MaxKeyBytes   = shardcmd.MaxKey
	MaxValueBytes = shardcmd.MaxValue
	// redisValueBytes is the size of Redis's largest string. An offset beyond it is an error there too.
	redisValueBytes = 512 << 20

	// defaultScanCount and maxScanCount are the default and the maximum COUNT of SCAN, HSCAN, SSCAN and ZSCAN.
	// Capping is allowed, because COUNT is only a hint in Redis too. The default is above Redis's 10 because each
	// SCAN asks all shards, and tools such as redis-cli --bigkeys set no COUNT.
	defaultScanCount = 100
	maxScanCount     = 10_000

	// maxKeptRequests is the most requests for which a planner keeps room between commands.
	maxKeptRequests = 256
	// queuedCommandOverhead is roughly what a command that runs later takes beside its arguments.
	queuedCommandOverhead = 256
)

// Limits and defaults of individual commands.
const (
	// sortKeysPerRead bounds how many keys SORT builds at once from its BY and GET patterns.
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
	// maxConsumersAtQuota is how many consumers a stream's group may grow to after a quota has been reached. Some new
	// consumers must be allowed, because an application often uses a new consumer name after a restart.
	maxConsumersAtQuota = 128
)

// The memory that composed commands are charged.
const (
	// decodedValueBytes is about what a collection.Value takes.
	decodedValueBytes = 96
	// resultOverhead is roughly the memory overhead of each string that a command collects for its reply or for an
	// op.
	resultOverhead = 160
	// scoredMemberBytes is about what a member takes in a growing slice or map, beside its own bytes.
	scoredMemberBytes = 72
)
