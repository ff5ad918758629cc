// Package backup creates (create.go), verifies (verify.go) and restores (restore.go) backups.
//
// A backup is a set of files in a Location: a directory, or a prefix in S3 (package s3).
//
//	miruvor-ID.claim   written first; keeps other backups out (location.go)
//	part-000001, ...   the records (part.go)
//	miruvor-NAME.json  attachments, such as settings, users and the cut (attachments.go)
//	miruvor.sha256     the checksums of parts, attachments and manifest
//	manifest.json      written last; marks the backup as complete (manifest.go)
//
// A continuous backup (follow.go) is a location with chains of deltas, and such backups as their bases.
// chain_term.go shows its files. A Point of a chain is restored like a backup, and a Tail and an Applier
// keep another cluster up to date.
//
// Releases 0.1 and 0.2 write and read only the parts and the manifest.
//
// A part is the magic number and blocks. A block is its packed and its raw
// length and a CRC-32C over both and the packed bytes (u32 each, big endian),
// and then the packed bytes: DEFLATE of records, each a kvpb.Record behind its
// length as a varint. Keys ascend over all parts of a backup. Only the pieces of a collection
// share a key (collection_format.go).
//
// It reaches the cluster only through the Go client and the interfaces that it declares, and
// treats files as untrusted input.
//
//	to change                                  edit
//	the defaults of a backup; the rate limit   create.go; ratelimit.go
//	its retries; the keys that it leaves out   scan.go, exclude.go
//	when it starts over or does without a cut  cut.go
//	how collections are read; written          collection_create.go; collection_restore.go
//	the check of free space                    directory.go
//	the batches of a restore                   restore_batch.go
//	its retries, and keys that exist already   write.go, restore_compare.go
//	which settings and users it applies        settings.go, users.go
//	what is encrypted                          encryption.go
//	a follower's defaults; its bases           follow_config.go; follow_upkeep.go
//	how it notices lost files                  follow_inventory.go
//	how a delta is stored; read from a cut     delta.go; delta_create.go
//	how deltas are listed; read ahead          chain_list.go; delta_prefetch.go
//	how deltas are merged; with edits          point_merge.go; collection_edit.go
//	a standby; its promotion                   standby.go; standby_switch.go
//	how it loads a base, and passes a gap      standby_load.go, standby_sweep.go
//	how it changes collections in place        delta_edit.go, package replay
//	flags, their defaults, and output          tools/miructl/cli/backup*.go
package backup
