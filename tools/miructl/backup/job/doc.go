// Package job runs the commands of miructl that make, list and restore backups, and those of a standby.
//
// Package backup moves keys between a cluster and files, and never calls the placement driver. This package
// decides everything around that: which settings, namespaces and users are saved or applied and in which order,
// when the user must confirm, what cluster health learns, and which exit code a failure gets.
//
// Each command is a struct whose exported fields package cli sets from the flags. It is used for one run, by one
// goroutine, and returns a result that cli prints. The JSON names of the results are a released interface.
// The package must not import cli.
//
//	to change                                          edit
//	backup create; kept backup; backup follow          create.go; create_kept.go; follow.go
//	what is saved beside the keys                      attachments.go
//	the warnings about excluded namespaces             exclude.go
//	backup ls                                          list.go, list_chains.go
//	the steps of a restore; the time that it chooses   restore.go; restore_source.go
//	its settings; namespaces; users                    restore_settings.go; restore_namespaces.go; restore_users.go
//	what a cluster at a low feature level goes without unstorable.go
//	standby follow; its users; running in a pod        standby.go; standby_users.go; standby_keep_running.go
//	standby promote and reload; cluster mode           standby_switch.go; mode.go
//	the exit codes of the errors of package backup     errors.go
package job
