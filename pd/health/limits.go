package health

import "time"

const (
	// reportAfter is how long a condition must last to be reported. It is longer than an election and a heartbeat take.
	reportAfter = 5 * time.Second
	// linkGrace is how long a connection between running processes may be down before an administrator is asked to
	// act. It leaves time to reconnect, which processes try at least every 3 s. The delay applies only to health
	// issues: the schedulers react at once.
	linkGrace = 4 * time.Second
	// catchUpReportedAfter is how long a replica must be catching up before cluster health shows it. The delay hides
	// replicas that catch up quickly, and gives the driver several reports from which to estimate the remaining time.
	catchUpReportedAfter = 3 * time.Second
	// rebuildStalledAfter applies to a store that is rebuilding suspended replicas from snapshots. If none of them
	// makes progress for this long, cluster health asks an administrator to act.
	rebuildStalledAfter = 2 * time.Minute
	// After a split, stores keep the replicas of the parent shard for a while. Cluster health mentions these replicas
	// if they remain for longer than keptParentShown.
	keptParentShown = 10 * time.Minute
	// stuckAfter is the age at which cluster health reports an open transaction as stuck. It leaves time for the
	// transaction to reach its deadline, for an election, and for a heartbeat to bring the news.
	stuckAfter = 10 * time.Second
	// trimLagReported is the lag of an etcd's trimming at which it is reported. The grace period alone causes two minutes.
	trimLagReported = 10 * time.Minute
)

const (
	maxIssues = 50
	// maxMembersNamed bounds the stores and routers that one issue lists.
	maxMembersNamed = 5
	// maxRefusalsNamed bounds the notices about refusals at limits.
	maxRefusalsNamed = 10
	// maxKeptShardsNamed limits the number of shard IDs in the health issue about one store's kept copies.
	maxKeptShardsNamed = 32
)

// repeatedRefusals is how often a command must be refused at a limit to be reported. It is low, because each refusal
// may be a lost job. The alert MiruvorCommandsRefused has the same number.
const repeatedRefusals = 3
