// Package disk is a FUSE file system in memory that can lose power, fill up, hang or fail.
//
// It promises no more than POSIX does. A sync of a file persists its data and not
// its name; a sync of a directory persists its entries and not its own name. A
// power cut keeps any unsynced pages of a file, and any prefix of the unsynced
// changes to a directory.
//
// Serve runs in a process of its own, which Disk controls over standard input and
// output. A Go process that serves a mount can deadlock if it also uses the mount
// or forks: the thread that waits for the answer may block the one that gives it.
//
// Loop is a real file system that can lose power, for gigabytes of data.
package disk
