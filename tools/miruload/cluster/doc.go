// Package cluster starts and stops the clusters that miruload measures. Each system, such as Miruvor, etcd or Redis,
// has its own source file, and normally runs with three replicas on this machine. Miruvor is usually started by
// `miructl playground`. For other layouts, the package starts the daemons itself (daemons.go), locally or over ssh
// (host.go).
//
// A Cluster is not safe for concurrent use.
package cluster
