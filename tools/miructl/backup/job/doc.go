// Package job runs the commands of miructl that make, list and restore backups. It also runs the commands for a
// standby cluster.
//
// Package backup moves keys between a cluster and files, and never calls the placement driver. This package does the
// rest. It saves and applies settings, namespaces and users, asks for confirmations, reports the status to the
// placement driver, and chooses exit codes.
//
// Each command is a struct. The package "cli" fills in its exported fields from the flags, runs it once on one
// goroutine, and prints the result. The JSON names in the results are a public interface. The package must not import
// cli.
//
//	to change                                          edit
//	backup create; kept backup; backup follow          create.go; create_kept.go; follow.go
//	what is saved beside the keys                      attachments.go
//	the warnings about excluded namespaces             exclude.go
//	backup ls                                          list.go, list_chains.go
//	the steps of a restore; the time that it chooses   restore.go; restore_source.go
//	its settings; namespaces; users                    restore_settings.go; restore_namespaces.go; restore_users.go
//	whether it adds users; what its backup lacks       restore_users_default.go; restore_lacks.go
//	a restore under another name                       restore_rename.go
//	the checks of --replace; its steps                 replace.go; replace_steps.go
//	what a restore does for an etcd; a replacement     restore_etcd.go; replace_etcd.go
//	standby follow; its users; running in a pod        standby.go; standby_users.go; standby_keep_running.go
//	the etcds of a standby                             standby_etcd.go
//	standby promote and reload; cluster mode           standby_switch.go; mode.go
//	the exit codes of the errors of package backup     errors.go
package job
