// Package health finds the issues that `miructl cluster health` shows, and describes their causes and remedies. It
// also supplies the explanations in the lists of shards and of transactions.
//
// The package only reports. It has no state, goroutine, clock or I/O, and sees the cluster through the read-only
// cluster.Inspector. pd/cluster decides whether a store is down or a replica is ready. pd/cluster cannot import this
// package, so no change here can affect a recovery, a route or an instruction. This package must not import pd/meta.
//
// To add an issue, write a method of the type check, and list it in check.go. If it needs a new fact, add that to the
// inspector (pd/cluster/inspect.go). Some issues are built elsewhere, next to the state that they describe: those of
// placement in pd/schedule/issues.go, and those of backups, certificates and the drivers themselves in package pd.
// pd/health.go collects them all.
//
//	to change                                               edit
//	how long a condition must last; the length of lists     limits.go
//	the order of issues                                     check.go, issue.go
//	a store that is missing, replaced, idle or avoided      stores.go
//	a shard without a leader; writes that may be lost       leaderless.go; loss.go
//	a replica that rejoins or applies late; catches up      replicas.go; catchup.go
//	a replica that is damaged; differs; a kept copy         damage.go; verify.go; kept.go
//	broken links; lost routers                              links.go; routers.go
//	a new cluster, a takeover, an old copy of etcd          driver.go
//	members of other clusters                               foreign.go
//	a change of wal.sync, raft.log or reads.lease           durability.go
//	splits; transactions; namespaces and quotas             split.go; txn.go; namespaces.go
//	an etcd's head, trimming and durability                 etcds.go
//	commands refused at a limit; requests that time out     refusals.go; timeouts.go
package health
