// Package pairs tests faults two at a time (docs/internals/pairs.md).
//
// Every ordered pair of the kinds in kinds.go strikes a new cluster under load. Two checks follow:
// no acknowledged write leaves its last disk without a command, and the cluster heals, by itself or
// through the remedies that its health names. A Site provides the machines, which are simulated
// (tools/lab/simulator/daemons) or real processes (tools/miruchaos).
//
// One goroutine owns a trial and its machines. Only the load and cluster verify run beside it.
//
//	to change                               edit
//	a fault, a mistake or an operation      kinds.go
//	what the administrator understands      remedies.go
//	which pairs need one, or may lose data  expected.go
//	the steps of a trial                    trial.go, settle.go
//	the check of the disks                  ledger.go
package pairs
