// Package localspace reads and writes the records that a store keeps about itself: its identity, its boots,
// the catalogue of its replicas, and their votes. The records are messages of proto/localpb. They live in the
// engine's space engine.Local, beside the spaces that hold the shards' data, and are not replicated.
//
// This package owns the keys and the format of the records. Package store decides when to write them, and
// this package must not import it. The Put and Drop functions only add to the caller's batch, so that several
// records can change atomically. The Save and Record methods commit a batch of their own. Only the keys that begin
// with "staged/" belong to package kvnode/store/staging.
//
//	to change                                              edit
//	a key; the check of a record's format                  codec.go
//	identity, settings, peers, the list of log files       records.go
//	boot numbers; old copies and restored volumes          boot.go
//	the catalogue; votes, log tails, damage, suspensions   replicas.go
//	the record of a split                                  splits.go
//	kept copies; the position of a copy in its shard       copies.go
package localspace
