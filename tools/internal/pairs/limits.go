package pairs

import "time"

const (
	// stepTimeout bounds a step that must succeed, such as the start of the cluster.
	stepTimeout     = time.Minute
	callTimeout     = time.Second
	restartInterval = 2 * time.Second
	writeInterval   = 500 * time.Millisecond
	healthInterval  = 2 * time.Second

	// snapshotAge is how long the cluster runs after its volumes were copied. In that time other processes record
	// each store's progress. They later use that record to recognize a copied volume as outdated (R1).
	snapshotAge = 8 * time.Second
	// A temporary fault ends either shortFault or longFault after the second fault of the pair has begun. longFault
	// exceeds the 30 s for which a recovery waits for a store.
	shortFault, longFault = 4 * time.Second, 40 * time.Second

	// downAfter is the setting store.down-after.
	downAfter = 90 * time.Second
	// patience is how long the simulated administrator waits before following any advice. It covers the minute for
	// which a store gets no new replicas after frequent restarts.
	patience = 80 * time.Second
	// remedyTakes is how long the simulated administrator waits after following one piece of advice, before following
	// the next.
	remedyTakes = 20 * time.Second
	// stuckAfter is how long the cluster may be unhealthy without giving advice that the simulated administrator can
	// follow.
	stuckAfter  = 200 * time.Second
	maxRemedies = 16

	coldKeys = 32
)
