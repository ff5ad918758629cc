package pairs

import "time"

const (
	// stepTimeout bounds a step that must succeed, such as the start of the cluster.
	stepTimeout     = time.Minute
	callTimeout     = time.Second
	restartInterval = 2 * time.Second
	writeInterval   = 500 * time.Millisecond
	healthInterval  = 2 * time.Second

	// Some faults restart a store from an old snapshot of its volume. snapshotAge is how long the cluster runs
	// between that snapshot and the first fault. In this time the other processes learn of a newer state of the
	// store. They need that knowledge to detect later that the store's data is outdated (R1).
	snapshotAge = 8 * time.Second
	// shortFault and longFault are the two possible durations of a test's temporary faults, counted from the second
	// fault. A shard's recovery waits 30 s for a missing store, and longFault is chosen to outlast that wait.
	shortFault, longFault = 4 * time.Second, 40 * time.Second

	// downAfter is the tests' value for store.down-after: how long a store may be silent before its replicas are
	// rebuilt elsewhere.
	downAfter = 90 * time.Second
	// patience is how long the test lets the cluster recover by itself, before it follows the advice of `miructl
	// cluster health`. It must exceed a minute, because after repeated restarts a store gets no new replicas for that
	// long.
	patience = 80 * time.Second
	// The test makes the repairs that `miructl cluster health` advises. remedyTakes is how long it lets one repair
	// take effect before it tries the next.
	remedyTakes = 20 * time.Second
	// stuckAfter is how long the cluster may stay unhealthy before the test fails. The time starts again after each
	// successful repair by the simulated administrator.
	stuckAfter  = 200 * time.Second
	maxRemedies = 16

	coldKeys = 32
)
