// Package bundle plans a cluster's machines, and sets each machine up. All that a machine needs is in one file, its
// bundle. Package rollout or the administrator copies that file to the machine.
//
// A Dir holds the cluster's plan, CA and secrets, and writes the bundles. A Target is a machine on which a bundle is
// installed. Neither type calls the cluster. All steps are safe to repeat, so an interrupted command can simply be
// run again.
//
// Its terms are:
//
//	plan        the machines of a cluster, with their zones and roles
//	revision    one change of the plan; a machine refuses a bundle that lacks a revision which it has
//	record      the file in which a machine remembers its last bundle
//	departure   a machine leaves its host, because it moves, is replaced or is retired
//	mode        whether a machine's router is a separate process, or is combined with its store
//	handover    what a new daemon or backup process takes over from the running cluster
//	adoption    a new plan is derived from the machines of a running cluster
//
//	to change                                       edit
//	hosts, zones, where placement drivers run       plan.go
//	moving, replacing and retiring a machine        departure.go
//	the settings that a new machine gets            handover.go
//	combining and separating router and store       mode.go, mode_config.go
//	the continuous backup; its keys                 backup.go; backup_key.go
//	init, add-machine, renew; what they write       dir.go; dir_write.go, issuer.go
//	what init takes from a former cluster           former.go
//	cluster.json and its revisions                  state.go
//	the stages of a rotation of the CA              rotation.go, handshake.go
//	adoption: the plan; what a machine tells        adopt.go; describe.go
//	the format of a bundle                          bundle.go
//	miruvor.yaml, shares of memory, profiles        render.go
//	the routers' ports; that for etcd's API         ports.go; etcd.go
//	what an installation refuses; what it writes    install_check.go; install.go, install_backup.go
//	what it starts and stops; what it remembers     install_services.go; record.go
//	how it keeps an administrator's edits           edits.go, edits_config.go, edits_backup.go
//	owners, addresses, systemd                      target.go
package bundle
