package pairs

import "time"

const (
	// stepTimeout bounds a step that must succeed, such as the start of the cluster.
	stepTimeout     = time.Minute
	callTimeout     = time.Second
	restartInterval = 2 * time.Second
	writeInterval   = 500 * time.Millisecond
	healthInterval  = 2 * time.Second

	applicationInterval = 2 * time.Second
	routerTimeout       = 3 * time.Second
	backupInterval      = 3 * time.Second

	// snapshotAge is how long the test waits between copying the stores' volumes and injecting the first fault. Some
	// faults restart a store from such a copy. The wait lets the cluster see the store make progress, so that it can
	// later recognize the copy as outdated (R1).
	snapshotAge = 8 * time.Second
	// A test injects two faults, waits for shortFault or longFault, and then ends the faults that are temporary.
	// longFault exceeds the 30 s for which a shard's recovery waits for a missing store.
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

	// healthLag is how long health may call a cluster healthy that does not work.
	healthLag = 30 * time.Second

	clockSkew = 5 * time.Second
	clockStep = 365 * 24 * time.Hour
	// longTTL outlasts every trial, but not a clockStep.
	longTTL, shortTTL = 24 * time.Hour, 1500 * time.Millisecond
	// expiryTolerance exceeds the default of --max-clock-skew.
	expiryTolerance = 600 * time.Millisecond
	// After a suspension, a TTL is set every wakeUpInterval. wakeUpTakes exceeds an election timeout.
	wakeUpInterval, wakeUpTakes = 10 * time.Millisecond, time.Second

	// servesWithoutJob is above the 5 s after which the placement driver ends a switch (G7).
	servesWithoutJob         = 8 * time.Second
	tenantInterval, hurryFor = 20 * time.Millisecond, 300 * time.Millisecond

	coldKeys = 32
)
