// Package admin gives a command of miructl its two counterparts: the Cluster that it works on, and the Terminal
// of its user. Package cli sets both up from the command line. The packages that run long commands (backup/job,
// importer, exporter and spread) receive them, and so know neither flags nor output formats.
//
// A call to the cluster belongs here only if several of those packages need it. The package must import none of them.
//
//	to change                                          edit
//	how servers are found; the errors if none answers  cluster.go
//	how a change of users or roles is sent             access.go
//	looking up and adding namespaces                   namespaces.go
//	the epochs of gates; when a run is superseded      claim.go
//	the refusal of older clusters                      floor.go
//	how a long command observes the other clients      clients.go
//	raising the versions of all shards                 versions.go
//	which settings need a confirmation                 settings.go
package admin
