// Package backup creates (create.go), verifies (verify.go) and restores (restore.go) backups.
//
// A backup is a set of files in a Location: a directory, or a prefix in S3 (package s3).
//
//	miruvor-ID.claim   written first; keeps other backups out (create_claim.go)
//	part-000001, ...   the records (part.go)
//	miruvor-NAME.json  attachments, such as settings, users and the cut (attachments.go)
//	miruvor.sha256     the checksums of parts, attachments and manifest
//	manifest.json      written last; marks the backup as complete (manifest.go)
//
// A continuous backup (follow.go) stores changes as well. Its terms are:
//
//	cut              a consistent state of all shards, which the stores keep for a short time
//	delta            the keys that have changed between two cuts (delta.go)
//	base             a full backup of the cut of one delta
//	chain            consecutive deltas without a gap, with their bases (chain.go)
//	point            the state at one delta: a base and the deltas after it (point.go)
//	backup process   a running miructl backup follow; some messages call it a follower
//	epoch            the time in which one backup process writes, and its directory; "term" in file names (chain_epoch.go)
//	piece            a part of a collection that fits into one record (collection_format.go)
//	edit             the ranks that a delta removes from and inserts into a large collection (collection_edit.go)
//	standby          a read-only cluster to which a chain is applied as it grows (standby.go)
//	mode epoch       the number that fences the writers of a standby; it is unrelated to a backup's epochs
//
// Releases 0.1 and 0.2 write and read only the parts and the manifest.
//
// A part consists of the magic number and a sequence of blocks. A block begins with three big-endian u32: its
// compressed length, its raw length, and a CRC-32C over both lengths and the compressed bytes. The compressed bytes
// follow. They are the DEFLATE form of records, each a kvpb.Record with its length as a varint before it. Keys ascend
// over all parts of a backup. Only the pieces of a collection share a key.
//
// The package reaches the cluster only through the Go client and the interfaces that it declares, and
// treats files as untrusted input. It never calls the placement driver. Package job does that: it runs whole
// commands, with their settings, namespaces, users and confirmations.
//
//	to change                                  edit
//	the defaults of a backup; the rate limit   create.go; create_scan.go
//	its retries; the keys that it leaves out   create_scan.go, exclude.go
//	when it starts over or does without a cut  cut.go
//	how collections are read; written          collection_create.go; collection_restore.go
//	what it checks in its location; cleans up  create_claim.go, location_unknown.go
//	the check of free space                    directory.go
//	the batches of a restore                   restore_pass.go
//	what is read at once; compressed at once   section.go; part_block.go
//	what is uploaded at once                   uploads.go
//	the load on stores; yielding to clients    package bulk
//	its retries, and keys that exist already   restore_write.go, restore_compare.go
//	what it knows before it changes anything   restore_census.go
//	its writes to a namespace that it replaces restore_gated.go
//	the records of an import in its place      restore_records.go
//	how settings and users are merged          settings.go, users.go
//	what is encrypted                          encryption.go
//	the defaults of backup follow; its bases   follow_config.go; follow_maintenance.go
//	cuts while a namespace is spread           spread.go
//	how it notices lost files; lost writes     follow_inventory.go; follow_gap.go
//	how etcds jump after a rollback            follow_etcd.go
//	how a delta is stored; read from a cut     delta.go; delta_create.go
//	how deltas are listed; read ahead          chain_list.go; delta_prefetch.go
//	what counts as a missing manifest          chain_listed.go
//	pruning; what a restore holds against it   chain_prune.go; chain_hold.go
//	the retention; the age of a base           retention.go; chain_age.go
//	the time of a delta; the delta of a time   follow_clock.go; point_time.go
//	how deltas are merged; with edits          point_merge.go; collection_edit.go
//	a standby; its promotion                   standby.go; standby_switch.go
//	how it loads a base, and passes a gap      standby_load.go
//	how it notices that it has lost keys       standby_loss.go
//	how it changes collections in place        delta_edit.go, package replay
//	the steps of a command; its exit code      package job
//	flags, their defaults, and output          tools/miructl/cli/backup*.go
package backup
