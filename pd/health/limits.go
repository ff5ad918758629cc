package health

import "time"

const (
	// reportAfter is how long a condition must last to be reported. It is longer than an election and a heartbeat take.
	reportAfter = 5 * time.Second
	// linkGrace is how long a link between running processes may be down before action is required. The value exceeds
	// the longest pause between two attempts to connect, 3 s. Placement reacts to a broken link without this delay.
	linkGrace = 4 * time.Second
	// catchUpReportedAfter is how long a replica must be catching up before it is reported. The delay hides short
	// transfers, and lets the estimate of the time left rest on several reports.
	catchUpReportedAfter = 3 * time.Second
	// rebuildStalledAfter is how long a store may wait for a snapshot before that requires action.
	rebuildStalledAfter = 2 * time.Minute
	// keptParentShown is how long the replicas of a shard that has split may stay before they get a notice.
	keptParentShown = 10 * time.Minute
	// stuckAfter is the age at which an open transaction is reported. It is longer than a transaction's time
	// limit, an election and a heartbeat together.
	stuckAfter = 10 * time.Second
)

const (
	// maxIssues bounds the length of a list of issues.
	maxIssues = 50
	// maxMembersNamed bounds the stores and routers that one issue lists.
	maxMembersNamed = 5
	// maxKeptShardsNamed bounds the shards that the issue about a store's kept copies lists.
	maxKeptShardsNamed = 32
)
