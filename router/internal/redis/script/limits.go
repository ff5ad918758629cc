package script

import "time"

// Defaults of Config.
const (
	DefaultTimeout  = 5 * time.Second
	DefaultMaxBytes = 64 << 20
)

// wideTimeouts is how many times Config.Timeout a run has from the moment at which it is wide.
const wideTimeouts = 6

// Only maxLargeRuns runs of an engine hold more than smallRunBytes at a time. The
// others wait, so many connections cannot each take Config.MaxBytes. A run with more than
// freeRunBytes is charged smallRunBytes. If there is no room for that, it waits like a large one.
const (
	freeRunBytes  = 64 << 10
	maxSmallRuns  = 256 // as many as package scheduler starts
	smallRunBytes = 1 << 20
	maxLargeRuns  = 4
)

// The work between two calls of Pace is counted in steps, which take about as long as an instruction.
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
	tokenBytes   = 1024 // the most that the parser needs for one
	maxConstants = 5000 // the compiler searches them linearly
	maxFunctions = 1000 // each takes 18 KiB while it is compiled
	maxNesting   = 500

	smallSourceBytes = 8 << 10
)

// The stacks of a run.
const (
	maxCallDepth   = 1024 // of one thread; the frames are allocated at once
	minStackSlots  = 256
	maxStackSlots  = 1 << 16
	maxPcallDepth  = 64
	maxIdleThreads = 3
	maxResults     = 8000 // of unpack and its like, as in Redis
)

// maxMetatableChain bounds how many metatables one access to a table follows.
const maxMetatableChain = 100

// maxPackDepth is the depth from which cmsgpack packs tables as nil.
const maxPackDepth = 16

// The functions of the library redis.
const (
	logLinesPerSecond = 100
	maxLogLineBytes   = 1024
	// The short arguments of a command share an allocation. It is small, because any of them keeps it alive.
	sharedArgBytes = 64
)

// The depth and size of what the libraries handle.
const (
	maxCaptures     = 32   // of one pattern
	maxMatchDepth   = 1000 // of the recursion that matches a pattern
	maxDataDepth    = 1000 // of replies, JSON and MessagePack
	maxIntegerBytes = 32   // of an integer in the library struct
)
