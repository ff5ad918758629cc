// Package pairs tests faults two at a time (docs/internals/pairs.md).
//
// It injects every ordered pair of the faults in kinds.go into a new cluster under load, and checks three things. The
// cluster must never delete the last copy of an acknowledged write, unless an administrator tells it to. It must
// recover, by itself or through the repairs that `miructl cluster health` advises. And it must work whenever health
// says so. A Site provides the machines, which are simulated (tools/lab/simulator/daemons) or real processes
// (tools/miruchaos).
//
// The test of one pair is called a trial. One goroutine owns a trial and its machines. Only the workload, `miructl
// cluster verify`, `miructl namespace spread` and the processes that feed a standby run concurrently with it.
//
//	to change                               edit
//	a fault, a mistake or an operation      kinds.go, clocks.go, drivers.go
//	what the administrator understands      remedies.go
//	which pairs need one, or may lose data  expected.go
//	the steps of a trial                    trial.go, start.go, settle.go
//	the workload                            load.go, application.go, etcd.go
//	how a namespace is spread and checked   spread*.go
//	the standby, and the switchover to it   standby.go
//	what "healthy" must mean                probe.go
//	the check of the disks                  ledger.go
package pairs
