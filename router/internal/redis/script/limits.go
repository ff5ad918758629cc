package script

import "time"

// Defaults of Config.
const (
	DefaultTimeout  = 5 * time.Second
	DefaultMaxBytes = 64 << 20
)

// wideTimeouts extends the time limit of a run that uses very many keys. From the moment at which Request.Wide
// returns true, the run may take wideTimeouts times Config.Timeout.
const wideTimeouts = 6

// These limits keep many connections from each taking Config.MaxBytes. A run may hold freeRunBytes without a
// reservation. Beyond that, it reserves smallRunBytes of the engine's budget.
//
// A run that needs more than smallRunBytes, or whose reservation fails, must become a large run. An engine has at
// most maxLargeRuns large runs at a time, and further runs wait.
const (
	freeRunBytes  = 64 << 10
	maxSmallRuns  = 256 // as many runs as package scheduler starts
	smallRunBytes = 1 << 20
	maxLargeRuns  = 4
)

// The work between two calls of Pacer.Pace is counted in steps. A step takes about as long as a Lua instruction.
const (
	stepsPerPace = 1024
	pollSteps    = 8
	commandSteps = 128
	bytesPerStep = 256
)

// MaxSourceBytes is the size of the largest script.
const MaxSourceBytes = 1 << 20

// The compiler cannot be interrupted, so its input is bounded.
const (
	maxTokens    = 50_000
	tokenBytes   = 1024 // the most memory that the parser needs for one token
	maxConstants = 5000 // the compiler searches the constants linearly
	maxFunctions = 1000 // each function takes 18 KiB while it is compiled
	maxNesting   = 500

	smallSourceBytes = 8 << 10
)

// These limits apply to the Lua stacks of a running script.
const (
	maxCallDepth   = 1024 // nested calls in one Lua thread; all frames are allocated at once
	minStackSlots  = 256
	maxStackSlots  = 1 << 16
	maxPcallDepth  = 64
	maxIdleThreads = 3
	maxResults     = 8000 // values that unpack and similar functions may return, as in Redis
)

// maxMetatableChain bounds how many metatables one access to a table follows.
const maxMetatableChain = 100

// maxPackDepth is the depth from which cmsgpack packs tables as nil.
const maxPackDepth = 16

// These limits apply to the functions of the Lua library "redis".
const (
	logLinesPerSecond = 100
	maxLogLineBytes   = 1024
	// sharedArgBytes is the size of the buffer that the short arguments of a command share. It is small, because a
	// reference to any one argument keeps the whole buffer alive.
	sharedArgBytes = 64
)

// These limits bound the depth and size of the data that the Lua libraries handle.
const (
	maxCaptures     = 32   // captures in one pattern
	maxMatchDepth   = 1000 // recursion depth while a pattern is matched
	maxDataDepth    = 1000 // nesting depth of replies, JSON and MessagePack
	maxIntegerBytes = 32   // size of an integer in the Lua library "struct"
)
