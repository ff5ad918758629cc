// Package cli is the command tree of miructl.
//
// A command asks the cluster, turns the answer into a view, a plain struct whose
// JSON names are documented in docs/reference/cli.md, and shows it as a table, as JSON or
// as YAML. The views that the console shows too are in internal/adminview.
// What runs a cluster lives in tools/miructl/playground, the text form
// of records in tools/miructl/bulk/kvtext.
//
// A command's flags, view and table are in the file of its name, such as user.go or kv_scan.go,
// except as listed here.
//
//	to change                                        edit
//	the list of commands; global flags               root.go; env.go, profile.go
//	exit codes; table style, sizes, JSON, YAML       exit.go; output.go
//	`cluster status`; `cluster health`               cluster.go; health.go
//	`cluster init`, `adopt`                          cluster_init.go, cluster_adopt.go; their files: tools/miructl/bundle
//	changes of machines, certificates and keys       cluster_machines.go, cluster_rotate.go, cluster_plan.go; their steps: tools/miructl/rollout
//	the table of `store ls`                          store.go
//	`store get`, `drain`, `remove`, `label`          store_admin.go
//	`store ok-to-stop`; `before-stop`                store_stop.go; store_stop_hook.go
//	the conditions of `cluster check`                tools/miructl/checklist
//	the tables of `shard ls` and `shard get`         shard_view.go; their flags, and `shard key`: shard.go
//	moves of a shard, the tables of `rebalance`      shard_admin.go
//	the tables of hot shards and stores              hot.go
//	how `top` and `client` choose a router           top_routers.go
//	the screen of `watch`; its keys and polling      watch_render.go; watch.go
//	the rows of settings fixed at creation           settled.go
//	`kv get`, `del`; `put`, `cas`; `load`, `verify`  kv.go; kv_put.go; kv_bulk.go
//	batches of `load`, `verify`; of a restore        tools/miructl/bulk; tools/miructl/backup/restore.go
//	`backup create`; its locations and exit codes    backup.go; backup_location.go
//	the settings and users in a backup               backup_settings.go, backup_users.go
//	`import`; its sources; its output                import.go; import_source.go; import_view.go
//	how `import` and `export` log in to a server     import_server.go
//	`auth export`, `import`; their file              auth_export.go; auth_file.go
//	a setting's name or help; an issue's text        pd/placement/settings.go; see package pd
package cli
