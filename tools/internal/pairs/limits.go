package pairs

import "time"

const (
	// stepTimeout bounds a step that must succeed, such as the start of the cluster.
	stepTimeout     = time.Minute
	callTimeout     = time.Second
	restartInterval = 2 * time.Second
	writeInterval   = 500 * time.Millisecond
	healthInterval  = 2 * time.Second

	// snapshotAge lets the witnesses persist that the stores have gone beyond their snapshots (R1).
	snapshotAge = 8 * time.Second
	// A fault that passes lasts for one of these times after the second strike. The longer one
	// exceeds the 30 s after which a recovery no longer waits for a store.
	shortFault, longFault = 4 * time.Second, 40 * time.Second

	// downAfter is the setting store.down-after.
	downAfter = 90 * time.Second
	// patience is how long the administrator leaves the cluster alone. It includes the minute in
	// which a store that has restarted often gets no replicas.
	patience = 80 * time.Second
	// remedyTakes is the time between two remedies.
	remedyTakes = 20 * time.Second
	// stuckAfter is how long the cluster may be unhealthy without a remedy that can be followed.
	stuckAfter  = 200 * time.Second
	maxRemedies = 16

	coldKeys = 32
)
