package commands

import shardcmd "github.com/miruvor/miruvor/shard/command"

const (
	// The stores set these limits.
	MaxKeyBytes   = shardcmd.MaxKey
	MaxValueBytes = shardcmd.MaxValue
	// redisValueBytes is the size of the largest string that Redis allows. Redis refuses a larger offset too.
	redisValueBytes = 512 << 20

	// defaultScanCount and maxScanCount are the default and the maximum COUNT of SCAN, HSCAN, SSCAN and ZSCAN.
	// Capping is allowed, because COUNT is only a hint in Redis too. The default is above Redis's 10 because each
	// SCAN asks all shards, and tools such as redis-cli --bigkeys set no COUNT.
	defaultScanCount = 100
	maxScanCount     = 10_000

	// maxKeptRequests is the largest capacity of Planner.Requests that is kept for reuse by the next command.
	maxKeptRequests = 256
	// queuedCommandOverhead is roughly the memory that a command takes while it waits to run, not counting its
	// arguments.
	queuedCommandOverhead = 256
)

// Limits and defaults of individual commands.
const (
	// sortKeysPerRead bounds how many keys SORT builds at once from its BY and GET patterns.
	sortKeysPerRead = 1024
	// geoPageMembers is how many members a geo search reads at once. They must fit into the reply of one op.
	geoPageMembers = 1024
	// maxLCSPairs bounds the product of the lengths of the two strings that LCS compares, as in Redis.
	maxLCSPairs = redisValueBytes / 4
	// lcsPairsPerPace is how many pairs of bytes LCS compares before it checks its time limit and may let other jobs
	// run. That much work costs about as much as one request.
	lcsPairsPerPace = 8192
	// defaultTrimLimit is the default LIMIT of XADD and XTRIM for approximate trimming ("~"), as in Redis.
	defaultTrimLimit = 10_000
	// Redis's defaults for the COUNT of XAUTOCLAIM and XINFO STREAM.
	defaultAutoClaims = 100
	defaultInfoCount  = 10
	// maxConsumersAtQuota is how many consumers a stream's group may grow to after a quota has been reached. Some new
	// consumers must be allowed, because an application often uses a new consumer name after a restart.
	maxConsumersAtQuota = 128
)

// These estimates serve to charge a job for the working memory of composed commands, such as SORT.
const (
	// decodedValueBytes is roughly the size of a collection.Value in memory.
	decodedValueBytes = 96
	// resultOverhead is roughly the memory overhead of each string that a command collects for its reply or for an
	// op.
	resultOverhead = 160
	// scoredMemberBytes is roughly the memory overhead of a sorted set's member in a growing slice or map.
	scoredMemberBytes = 72
)
