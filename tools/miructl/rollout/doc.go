// Package rollout applies a configuration change to the machines of a running cluster.
//
// The administrator keeps a directory with the plan, which lists the machines and their roles. From the plan, package
// bundle makes a bundle for each machine: one file with its settings and secrets.
//
// A change has four steps: check that it is safe, write it to the directory, install the bundles, and wait until it
// takes effect in the cluster. This package has no state of its own. The directory records which changes are
// unfinished, and the cluster shows their progress, so an interrupted command continues when it is run again.
//
//	to change                                  edit
//	the order of installations; waiting        install.go; rollout.go
//	ssh                                        shell.go
//	the calls to the placement drivers         cluster.go
//	move, replace and retire: before; after    departure.go; departure_finish.go
//	what a new machine takes over              handover.go
//	rotations of the CA; of the backup's key   rotation.go; backup_key.go
//	combining and separating router and store  mode.go
//	adoption                                   adopt.go
package rollout
