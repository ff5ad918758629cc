// Package chaos runs a cluster of real processes while they are killed, stopped
// and robbed of their logs, and judges what callers saw.
//
// A run has rounds. In each, callers call keys of its own, something fails and
// is mended, every key is read once more, and the history must be one that a
// single copy of the data could have given. Then every shard must be fully
// replicated again before the next round begins.
//
// For power cuts and full disks each process has a FUSE file system of its own
// (package disk).
package chaos
