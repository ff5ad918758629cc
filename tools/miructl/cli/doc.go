// Package cli is the command tree of miructl.
//
// A command asks the cluster, turns the answer into a view, a plain struct whose
// JSON names are documented in docs/reference/cli.md, and shows it as a table, as JSON or
// as YAML. The views that the console shows too are in internal/adminview.
//
// This package parses flags, asks the user and prints. The steps and rules of a long command are in a package
// beside it: backup/job for backups, restores and the standby; importer, exporter, etcdmove and bulk for copies of keys;
// bundle and rollout for machines; playground for a local cluster. Package admin connects to the cluster.
//
// A command's flags, view and table are in the file of its name, such as user.go or kv_scan.go,
// except as listed here. A new command needs an example if it takes arguments, and a place in readOnlyCommands or in
// the tests' changingCommands.
//
//	to change                                        edit
//	the list of commands; global flags               root.go; env.go, profile.go
//	synonyms, the first commands; examples           help.go; examples.txt
//	which commands only read; suggestions            help_suggest.go
//	which commands accept an older cluster           floor.go
//	what a wrong command line prints                 help_mistakes.go, dashes.go
//	exit codes; table style, sizes, JSON, YAML       tools/miructl/exit; output.go
//	progress bars; confirmations                     dialog.go; confirm.go
//	`cluster status`; `cluster health`               cluster.go; health.go
//	`cluster init`, `adopt`                          cluster_init.go, cluster_adopt.go; their files: tools/miructl/bundle
//	changes of machines, certificates and keys       cluster_machines.go, cluster_rotate.go, cluster_plan.go; their steps: tools/miructl/rollout
//	the table of `store ls`                          store.go
//	`store get`, `drain`, `remove`, `label`          store_admin.go
//	`store ok-to-stop`; `before-stop`                store_stop.go; store_stop_hook.go
//	the user and certificate of `namespace create`   namespace_user.go
//	the steps of `cluster durability`                tools/miructl/durability
//	the conditions of `cluster check`                tools/miructl/checklist
//	the tables of `shard ls` and `shard get`         shard_view.go; their flags, and `shard key`: shard.go
//	moves of a shard, the tables of `rebalance`      shard_admin.go
//	the tables of hot shards and stores              hot.go
//	how `top` and `client` choose a router           top_routers.go
//	the screen of `watch`; its keys and polling      watch_render.go; watch.go
//	the rows of settings fixed at creation           settled.go
//	`kv get`, `del`; `put`, `cas`; `load`, `verify`  kv.go; kv_put.go; kv_bulk.go
//	`backup create`; locations; keys of age          backup.go; backup_location.go; backup_keys.go
//	the times that `backup restore --at` accepts     backup_time.go, backup_time_zone.go
//	`import`; its sources; its output                import.go; import_source.go; import_view.go
//	`import`, `export` and `compare` of an etcd      import_etcd.go, export_etcd.go
//	how `import` and `export` log in to a server     import_server.go
//	`auth export`, `import`; their file              auth_export.go; tools/miructl/accessfile
//	a setting's name or help; an issue's text        pd/placement/settings.go; see package pd
package cli
