// Package disk is an in-memory FUSE file system that can lose power, fill up, hang or fail.
//
// It guarantees no more than POSIX does. Syncing a file or directory persists its contents, but not its entry in the
// parent directory. A power cut may keep an arbitrary subset of a file's unsynced pages. It keeps a directory's
// unsynced changes in order, up to an arbitrary point.
//
// Serve runs in a process of its own, which Disk controls over standard input and output. The reason is that a Go
// process that serves a mount can deadlock if it also uses the mount or forks. The thread that waits for the file
// system may block the thread that must answer it.
//
// For gigabytes of data, use Loop, which is a real file system that can lose power.
package disk
