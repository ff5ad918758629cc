// Package shard is one member of a Raft group: a replica that agrees with its peers on a
// log of commands. Package fsm applies that log to an ordered key space.
//
// It is a pure core: no goroutines, clocks, sockets, files or cgo. The only randomness is
// etcd-raft's election jitter (crypto/rand). It takes input and returns work:
//
//	Tick, Step, Propose, Read, Applied ...  ->  Replica.Ready(*Outbox)
//	Apply                                   ->  fsm.Machine, into an engine.Batch
//
// A Replica belongs to its worker, a Machine to its applier; see kvnode/store
// for the loops that own them and tools/lab/simulator for the same code in virtual
// time. Comments that name a rule (R1, P-4, L3, T1, ...) refer to the pages in docs/internals.
//
//	to change                                       edit
//	a fixed limit, timeout or interval              limits.go
//	the keys and operations of a transaction        command/limits.go
//	the effect of a command; of a Txn               package effect; package write has the steps for a new one
//	size limits; the format of an entry             command/limits.go; command/codec.go
//	commands and bytes per log entry                command/limits.go
//	what each level up to the floor has brought     package internal/past
//	the keys of a space; sessions and expiry        package keys; package fsm
//	election and heartbeat ticks; a tick's length   config.go; kvnode/store/config.go
//	Raft's options, message size and window         replica.go, limits.go
//	the work of a turn; batching of proposals       ready.go, outbox.go; writes.go
//	rounds in flight; the bytes of a turn           config.go; kvnode/store/config.go
//	confirming a read; serving it, its batches      reads.go; kvnode/store/reader.go
//	a lease's length and drift; its clock           lease.go; kvnode/store/lease.go
//	the shard's time; the allowed clock skew        clock.go; kvnode/cmd/miruvor-kvnode/options.go
//	settled entries; asking followers to sync       synclag.go; synclag_*.go, earlycommit.go
//	which entry raises the versions; by how much    coldstart.go; fsm/versions.go
//	membership                                      change.go, membership.go, removal.go; fsm/plan.go
//	granting a vote; an early election              votes.go; failover.go
//	storing a vote; what prompts an early election  kvnode/store/votes.go; kvnode/store/failover.go
//	the entries of a split; a child's election      split.go
//	leader transfers; who must not lead             transfer.go; fitness.go
//	whether a group may quiesce; its idle time      quiesce.go; kvnode/store/quiesce.go
//	when the log is truncated, and how far          kvnode/store/logs.go
//	how many bytes of log are retained              internal/process/memory/plans.go
//	which entries are safe to drop                  retention.go, replicated.go
//	Raft's side of a snapshot, how long it reserves snapshot.go
//	its transfer, rate, chunks and timeouts         see package kvnode/snapshot
//	a metric                                        kvnode/store/metrics.go
package shard
