package checklist

import "time"

const (
	// With three zones or three placement drivers, a majority remains after one of the three is lost.
	minZones   = 3
	minDrivers = 3
	minRouters = 2

	// maxClockSkew is the largest clock error that the check accepts. It equals the default of --max-clock-skew,
	// beyond which a store avoids being a leader.
	maxClockSkew = 500 * time.Millisecond
	// startPeriod is how long the cluster counts as starting after any of its processes has started. During that
	// time, the check waits for missing processes instead of failing. The period allows for several retries of a
	// backup process that was started before the cluster was ready.
	startPeriod = time.Minute

	// ReportPeriod is how long `cluster check` waits for every process to send a new report to the placement driver.
	// Processes report every 10 s, so this leaves a margin.
	ReportPeriod = 25 * time.Second
	// maxAwaitedInterval is the longest backup interval for which `cluster check` waits to see a new incremental
	// backup. With a longer interval, the check accepts a new status report from the backup process, unless a backup
	// is overdue.
	maxAwaitedInterval = 15 * time.Second

	maxNamesShown = 3
)
