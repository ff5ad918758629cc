// Package schedule plans repairs, drains, splits, and the balancing of leaders, replicas and traffic. The function
// Pass visits all shards once, and returns operations without running them. Each decision takes the effects of the
// earlier ones into account.
//
// This package decides what should change, including the hash at which a shard splits. pd/placement chooses the
// stores, pd/operation carries out a move, and pd/cluster carries out a split.
//
// The same code answers `miructl scheduler why`, recording each decision (note.go).
//
// The package is pure: no goroutine, clock, lock or I/O. It must not import pd/meta.
//
//	to change                                      edit
//	a fixed limit, timeout or interval             limits.go
//	the list and order of schedulers               pass.go (All)
//	when a lost replica is replaced; isolation     repair.go; spread.go
//	which stores send the snapshots of a rebuild   repair_senders.go
//	where the shards of a new cluster begin        first.go
//	when the child of a split moves                balance_children.go
//	balancing of replicas; leaders; traffic        balance.go; leaders.go; hot.go
//	which replicas leave a full disk               balance_full.go
//	how balancing waits for a deletion             balance_shrinkage.go
//	when a leader follows its traffic              locality.go, locality_history.go
//	how much traffic a store may attract           locality_headroom.go
//	how near a router is to a store                pd/placement/locality.go
//	drains; moves that an administrator asked for  drain.go; admin.go
//	stuck requests; the preview of a store change  stuck.go; preview.go
//	which states of a shard count as passing       stuck_passing.go
//	the warning that a change will be undone       undo.go
//	when a shard splits; on which stores           split.go; pd/placement/split.go
//	the split point; the steps of a split          split_cut.go, split_namespaces.go; pd/cluster/split.go
//	the forecast of a rebalance; a health issue    forecast.go; issues.go, issues_namespaces.go
//	thresholds (disk, hot), moves at once          pd/placement/rules.go
//	the delay for a dead replica; a down store     pd/placement/rules.go; pd/cluster/limits.go
//	how long an administrator's request lasts      pd/limits.go
//	which store is chosen                          pd/placement/filters.go, pd/placement/context.go
//	how often a pass runs                          pd/limits.go
package schedule
