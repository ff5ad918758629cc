// Package cluster holds the placement driver's in-memory state: live stores, their replicas and the leader of each
// shard. A View combines store reports with the records in etcd. From them it derives routes, instructions to stores,
// and the steps of recoveries and splits. A new shard starts in the same way as a recovered shard, but with empty
// data (R20).
//
// Two packages use the View. pd/schedule gets a Survey, from which it plans replica moves and splits. pd/health
// gets an Inspector, from which it derives the issues of cluster health.
//
// A "term" here is the leadership of one placement driver, unless a comment speaks of Raft. A "record" is what etcd
// stores about a store or shard. A shard's "allowed stores" are those that its record lists. A "generation" lasts
// from a shard's creation or recovery to its next recovery, and its "formation" names its first members and the state
// from which they start. docs/internals/architecture.md defines seal, fence, base and boot.
//
// This package uses no goroutine, clock, lock or I/O. Time is an argument, and the caller serialises all calls. Each
// term starts with a new View that holds only the records. So everything that a View knows about replicas was
// reported in the current term.
//
// The package must not import pd/meta. It receives each record as a proto/metapb message, after etcd has stored the
// record.
//
//	to change                                       edit
//	a fixed limit, timeout or interval              limits.go
//	when a store is disconnected or down; defaults  view.go; limits.go
//	replacing lost replicas; a dead one's delay     pd/schedule/repair.go; pd/placement/rules.go
//	when a store is slow or flapping                storehealth.go
//	what a report changes; which leader is trusted  reports.go; leaderview.go, leadership.go
//	what routers are sent; lost routers             routes.go; routers.go
//	the routers that get no routes or users         routers_refused.go; pd/routers_refused.go
//	how often routes are sent at most               pd/limits.go
//	a store's instructions; joining and leaving     forming.go; moving*.go
//	when a recovery starts, and its timeouts        outage.go
//	the state it starts from; a forced recovery     reforming.go, recovery_majority.go; recovery.go, recovery_tail.go
//	when a split is refused; its steps              split_begin.go; split.go, split_instructions.go
//	its progress; a recovery during it              split_progress.go; split_recovery.go
//	when the feature level rises; the delay         levels.go; pd/placement/rules.go (RaiseAfter)
//	when replicas are compared; the verdicts        verify.go; verify_round.go, verify_pass.go
//	whether a store may stop                        stopping.go, stopping_grant.go
//	whether a store's /readyz passes                stopping_probe.go
//	a new store at the address of a silent one      succession.go; pd/meta/succession.go
//	for how long lost writes are reported           limits.go, loss.go
//	how a stored time is read under wrong clocks    dates.go
//	broken links; members of other clusters         links.go; foreign.go
//	when a store; a router finds a link broken      kvnode/links.go; router/internal/request/backend/links.go
//	the counts of cluster status; the lists         status.go
//	an issue of cluster health; the facts for it    pd/health; inspect*.go
//	the disk threshold for new replicas             pd/placement/rules.go
//	how the size of a disk becomes a weight         weights.go
//	what the schedulers see                         survey.go, survey_build.go, locality.go
//	the lag at which a follower is caught up        readiness.go
//	which replica may lead, host or count           internal/fitness/table.go
//	when a copy makes room for its snapshot         room.go
package cluster
