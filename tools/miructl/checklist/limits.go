package checklist

import "time"

const (
	// With three zones or drivers, a majority survives the loss of one.
	minZones   = 3
	minDrivers = 3
	minRouters = 2

	// maxClockSkew is the default of --max-clock-skew, beyond which a store avoids leading.
	maxClockSkew = 500 * time.Millisecond
	// startPeriod is how long after the start of any process the cluster counts as starting, so that a missing
	// process is still awaited. It covers several attempts of a backup process that was started before the cluster
	// was ready.
	startPeriod = time.Minute

	// ReportPeriod is the time within which every process of a sound cluster reports. They do so every 10 s.
	ReportPeriod = 25 * time.Second
	// maxAwaitedInterval is the longest interval of deltas for which the check insists on seeing the next one.
	maxAwaitedInterval = 15 * time.Second

	maxNamesShown = 3
)
