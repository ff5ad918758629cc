// Package rollout carries a change of the plan to the machines and to the running cluster.
//
// A change has four steps: check that it is safe, write it to the directory, install the bundles,
// and wait until the cluster shows it. The package has no state of its own. The directory says what is
// unfinished and the cluster says how far it has come, so a repeated command continues.
// The plan, the bundles and their installation on one machine are in package bundle, which defines these terms.
//
//	to change                                  edit
//	the order of installations; waiting        install.go; rollout.go
//	ssh                                        shell.go
//	the calls to the placement drivers         cluster.go
//	move, replace and retire: before; after    departure.go; departure_finish.go
//	rotations of the CA; of the backup's key   rotation.go; backup_key.go
//	combining and separating router and store  mode.go
//	adoption                                   adopt.go
package rollout
