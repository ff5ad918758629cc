package checklist

import "time"

const (
	// With three zones or three placement drivers, a majority remains after one of the three is lost.
	minZones   = 3
	minDrivers = 3
	minRouters = 2

	// maxClockSkew is the default of --max-clock-skew. A store whose clock is off by more than that avoids being a
	// leader.
	maxClockSkew = 500 * time.Millisecond
	// startPeriod is how long the cluster counts as starting after any of its processes has started. During that
	// time, the check waits for missing processes. The period covers several attempts of a backup process that was
	// started before the cluster was ready.
	startPeriod = time.Minute

	// ReportPeriod is the time within which every process of a healthy cluster reports to the placement driver. Each
	// process reports every 10 s.
	ReportPeriod = 25 * time.Second
	// maxAwaitedInterval decides whether the check waits for a backup's next delta. The check waits if the backup
	// writes deltas at least this often.
	maxAwaitedInterval = 15 * time.Second

	maxNamesShown = 3
)
