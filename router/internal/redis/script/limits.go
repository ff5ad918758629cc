package script

import "time"

// Defaults of Config.
const (
	DefaultTimeout  = 5 * time.Second
	DefaultMaxBytes = 64 << 20
)

// wideTimeouts extends the time limit of a "wide" script (see Request.Wide). It may compute for
// wideTimeouts times Config.Timeout.
const wideTimeouts = 6

// raisedMemoryFactor multiplies Config.MaxBytes for a script that moves much data (Request.Large). Such a script holds
// the data once as Lua strings, and up to one and a half times in its growing reply.
const raisedMemoryFactor = 3

// These constants bound the memory of all running scripts together. Without them, every script could take
// Config.MaxBytes. A growing script passes through three stages:
//   - Up to freeRunBytes, it needs no reservation.
//   - Up to smallRunBytes, it is a "small run", and reserves that amount from a shared memory budget.
//   - Above that size, or if the reservation fails, it must become a "large run". It waits if there are already
//     maxLargeRuns of those.
const (
	freeRunBytes = 64 << 10
	// maxSmallRuns sizes the scripts' shared memory budget, which allows for this many scripts of smallRunBytes each.
	// Package scheduler runs the same number of jobs at once.
	maxSmallRuns  = 256
	smallRunBytes = 1 << 20
	maxLargeRuns  = 4
)

// A script's work is counted in steps. One step takes about as long as a Lua instruction. Whenever a script has done
// stepsPerPace steps, it calls Pacer.Pace to let other scripts use the CPU.
const (
	stepsPerPace = 1024
	pollSteps    = 8
	commandSteps = 128
	bytesPerStep = 256
)

// MaxSourceBytes is the size of the largest script.
const MaxSourceBytes = 1 << 20

// These constants limit the size and complexity of a script's source. A timeout would not be enough, because the Lua
// compiler cannot be interrupted.
const (
	maxTokens  = 50_000
	tokenBytes = 1024 // the most memory that the parser needs for one token
	// maxConstants bounds the time to compile a script, because the compiler looks up each constant by a linear
	// search.
	maxConstants = 5000
	maxFunctions = 1000 // each function takes 18 KiB while it is compiled
	maxNesting   = 500

	smallSourceBytes = 8 << 10
)

// These limits apply to the main chunk of a library.
const (
	maxLoadSteps     = 1 << 20 // about a tenth of a second
	maxRegistryBytes = 1 << 20
	registeredBytes  = 256 // the memory of a registered function, without its name and description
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

// maxPackDepth bounds the nesting of tables that cmsgpack encodes. A table that is nested more deeply is encoded as
// nil.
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
