package commands

import (
	"github.com/miruvor/miruvor/shard/collection"
	shardcmd "github.com/miruvor/miruvor/shard/command"
)

const (
	// MaxKeyBytes and MaxValueBytes are the sizes of the largest key and value that a store accepts.
	MaxKeyBytes   = shardcmd.MaxKey
	MaxValueBytes = shardcmd.MaxValue
	// redisValueBytes is the size of the largest string that Redis allows. It also limits the offset of a command
	// such as SETRANGE.
	redisValueBytes = collection.MaxBitmap

	// defaultScanCount and maxScanCount are the default and the maximum COUNT of SCAN, HSCAN, SSCAN and ZSCAN. A
	// larger COUNT is lowered to the maximum, which is compatible because Redis treats COUNT only as a hint.
	//
	// The default is above Redis's 10 to save calls: each SCAN asks all shards, and tools such as redis-cli --bigkeys
	// set no COUNT.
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
	// lcsPairsPerPace is how many pairs of bytes the command LCS compares without a break. At each break it checks
	// its time limit, and gives other jobs a chance to run. This many comparisons cost about as much CPU as one
	// request.
	lcsPairsPerPace = 8192
	// defaultTrimLimit is the default LIMIT of XADD and XTRIM for approximate trimming ("~"), as in Redis.
	defaultTrimLimit = 10_000
	// Redis's defaults for the COUNT of XAUTOCLAIM and XINFO STREAM.
	defaultAutoClaims = 100
	defaultInfoCount  = 10
	// maxConsumersAtQuota limits the size of a consumer group while the user's quota is full. Below this size, new
	// consumers may still join. Some applications pick a new consumer name at each restart, and could otherwise no
	// longer read their streams.
	maxConsumersAtQuota = 128
)

// These sizes estimate the memory that a command such as SORT uses while it computes its result in the router. The
// command's job is charged for that memory.
const (
	// decodedValueBytes is roughly the size of a collection.Value in memory.
	decodedValueBytes = 96
	// resultOverhead is roughly the memory overhead of each string that a command collects for its reply or for an
	// op.
	resultOverhead = 160
	// scoredMemberBytes is roughly the memory overhead of a sorted set's member in a growing slice or map.
	scoredMemberBytes = 72
)

// These limits apply to commands that write a large collection (collection_large.go).
const (
	// One op takes elements until it has stepElements or stepBytes. With a last element of any size, it stays within
	// collection.MaxOp, and usually within the work of an op.
	stepElements = 32 << 10
	stepBytes    = 3 << 20
	// maxCopiedMembers is the size of a sorted set that such ops can write within the work of one commit.
	maxCopiedMembers = 1_200_000
	// maxBitOpBytes bounds what a source or the result of BITOP stores.
	maxBitOpBytes = 64 << 20
	// dumpedElementBytes is added for each element of a large DUMP, for the index entries that RESTORE builds.
	dumpedElementBytes = 8
)
