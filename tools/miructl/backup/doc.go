// Package backup creates (create.go), verifies (verify.go) and restores (restore.go) backups.
//
//	manifest  what a backup holds; written last, so without it there is none
//	part      the files: blocks of records, each with a checksum
//	create    one scan over the whole store becomes parts
//	verify    everything is read, and compared with the manifest
//	restore   what was verified goes to a cluster; sink is what that must do
//	write     a batch of it, tried again when its fate is open
//
// A part is the magic number and blocks. A block is its packed and its raw
// length and a CRC-32C over both and the packed bytes (u32 each, big endian),
// and then the packed bytes: DEFLATE of records, each a kvpb.Record behind its
// length as a varint. Keys ascend strictly over all parts of a backup.
//
// It reaches the cluster only through the Go client, and treats files as untrusted input.
package backup
