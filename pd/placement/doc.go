// Package placement chooses stores for replicas and leaders. A PlanContext combines the Rules, a
// survey of the cluster, and a ledger of each store's load that includes running operations.
// Filters reject stores with a readable reason, and the best remaining store is chosen.
// Package pd/schedule decides when to ask.
//
// It is pure: no goroutine, clock, lock or I/O. A PlanContext has one owner and lasts one pass.
// The package must not import pd/meta, pd/operation or pd/schedule.
//
//	to change                                        edit
//	the name, help or syntax of a setting            settings.go
//	its default or valid range                       rules.go
//	default replicas, disconnected and down times    pd/cluster/limits.go
//	which stores may take a replica or lead          filters.go
//	thresholds of the filters (disk, replica count)  rules.go
//	when a store is slow; a follower caught up       pd/cluster/storehealth.go; pd/cluster/readiness.go
//	which allowed store is chosen                    context.go (Host, Leader)
//	how many partners a store has                    partners.go
//	how a store's load is counted                    ledger.go
//	when a disk is full, or has room for a move      disk.go
//	how labels separate stores; label issues         isolation.go; labels.go
//	how near a router is to a store                  locality.go
//	when a drain is refused                          leave.go
package placement
