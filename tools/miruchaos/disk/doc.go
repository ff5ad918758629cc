// Package disk is an in-memory FUSE file system that can lose power, fill up, hang or fail.
//
// It guarantees no more than POSIX does. Syncing a file or directory persists its contents, but not its entry in the
// parent directory. Any subset of a file's unsynced pages may survive a power cut. Of a directory's unsynced changes,
// the first n survive, for an arbitrary n.
//
// The file system runs in a separate process (Serve), which Disk controls over standard input and output. A Go
// process could deadlock if it served a mount and also used the mount or forked. The thread that waits for the file
// system may block the thread that must answer it.
//
// For gigabytes of data, use Loop, which is a real file system that can lose power.
package disk
