// Package verdict holds the checkers of miruchaos. They judge what clients have seen, and never talk to a cluster
// themselves: package protocols makes the calls, and package chaos injects the faults. The check of linearizability
// is in tools/internal/history.
//
// Each checker covers one feature:
//   - [Mirror] checks the events of a watch.
//   - [Lock] checks a distributed mutex.
//   - [CheckSum] and [Ledger] check transactions that move money between accounts.
//   - [Branch] checks scans in transactions, snapshots, and caches that continue them.
//   - [Queue] and [Hash] check Redis collections.
//   - [Pipeline] checks the order of pipelined commands.
//   - [Etcd] checks the revisions, watches and leases of an etcd.
package verdict
