package store

import (
	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/internal/work"
)

// The sizes of the [workerAdmission]. With the tiny ones, the simulator's few clients reach each of its conditions.
var (
	// sharedWindowSize is about what a write can find ahead of it for each busy namespace.
	sharedWindowSize = threshold.Size{Normal: int(4 * work.Millisecond), Tiny: int(2 * work.Request)}
	// loneWindowSize holds 16 values of 1 MiB or 4,000 small puts, so the applier never waits for the next ones.
	loneWindowSize = threshold.Size{Normal: int(64 * work.Millisecond), Tiny: int(4 * work.Request)}
	// heavySize is the work of a value of 512 KiB, or of a batch of about 500 keys.
	heavySize = threshold.Size{Normal: int(2 * work.Millisecond), Tiny: int(4 * work.Request)}
	// pacedStepSize is the work of removing about 128 keys. Smaller steps of upkeep are not worth a sync at a follower.
	pacedStepSize = threshold.Size{Normal: int(work.Millisecond / 2), Tiny: int(work.Key)}
)

func sharedWindow() work.Units  { return work.Units(sharedWindowSize.Get()) }
func loneWindow() work.Units    { return work.Units(loneWindowSize.Get()) }
func heavyWork() work.Units     { return work.Units(heavySize.Get()) }
func pacedStepWork() work.Units { return work.Units(pacedStepSize.Get()) }

const (
	// contendedTicks (1 min) is how long a worker expects a second tenant to return.
	contendedTicks = 1200
	// lightTicks (1 s) is the same for requests that are not heavy.
	lightTicks = 20
	// sampleTicks (250 ms) is how often a follower decodes a command to find its tenant.
	sampleTicks = 5
	// idleFlowTicks (10 s) is how long the cost of an unused flow is remembered.
	idleFlowTicks = 200

	// loggedCopies counts the copies of a write's bytes: into the entry, the log, the messages and the engine.
	loggedCopies = 4
	// etcdOpWork is what each operation of an etcd's Txn adds, beyond the freeEtcdOps of a conditional update.
	etcdOpWork, freeEtcdOps = 3 * work.Request, 2
	// manyComparisons is the number of compared keys from which a transaction is open-ended. Fewer keys read at most as
	// much as one op on a collection.
	manyComparisons = 16
	// maxWidth bounds the running writes of an open-ended flow, and maxSharedWidth those at a contended worker.
	maxWidth, maxSharedWidth = 1024, 8
	// maxRoundTripMs bounds how far distant followers enlarge a window.
	maxRoundTripMs = 100

	// graceTicks (50 ms) is how long a flow may run ahead of a majority without credit. Followers that are ten times slower
	// than their leader then stay within the default of Config.MaxSyncLag, which they sometimes missed with two ticks.
	graceTicks = 1
	// Work earns credit if a majority has applied it within promptTicks (500 ms). Each tick takes 1/creditTicks of the
	// credit away, so steady work holds the credit of 400 ms.
	promptTicks, creditTicks = 10, 8
	// uncommittedTurnTicks is how long a write keeps its turn without being committed.
	uncommittedTurnTicks = 3
	// maxRestTicks (2 s) bounds a user's rest, so that its next write meets the default deadline.
	maxRestTicks = 40
	// dividedStepWork is above what a step of an etcd's divided work counts for (E21), unless it passes many tombstones.
	dividedStepWork = 128 * work.Millisecond

	// The heavy writes that wait in one flow may take 1/heavyShare of Config.MaxShardBytes.
	heavyShare = 2
	// leastNotedWaitMs is the shortest wait that is counted, and named in the response.
	leastNotedWaitMs = 5
)
