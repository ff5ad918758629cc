package health

import "time"

const (
	// reportAfter is how long a condition must last to be reported. It is longer than an election and a heartbeat take.
	reportAfter = 5 * time.Second
	// linkGrace is how long a connection between running processes may be down before cluster health requires action.
	// The value exceeds the longest pause between two attempts to connect, 3 s. The schedulers react to a broken
	// connection without this delay.
	linkGrace = 4 * time.Second
	// catchUpReportedAfter is how long a replica must be catching up before cluster health shows it. The delay hides
	// replicas that catch up quickly, and gives the driver several reports from which to estimate the remaining time.
	catchUpReportedAfter = 3 * time.Second
	// A store rebuilds a suspended replica from a snapshot. rebuildStalledAfter is how long its rebuilds may go
	// without progress. After that, cluster health asks an administrator to act.
	rebuildStalledAfter = 2 * time.Minute
	// After a split, stores keep the replicas of the parent shard for a while. Cluster health mentions these replicas
	// if they remain for longer than keptParentShown.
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
	// maxKeptShardsNamed limits the number of shard IDs in the health issue about one store's kept copies.
	maxKeptShardsNamed = 32
)
