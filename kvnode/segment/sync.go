package segment

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// For a log on disk, a file's header says how many bytes of records have been synced. This is the published length.
// The header itself becomes durable only with the next sync, so after a crash the length may be too short, but never
// too long.
//
// At a restart, all records within the published length must be intact. Further records may have been synced too, so
// they are accepted up to the first bad checksum. Everything after that point is ignored. A power failure can leave
// intact records there, but they were never acknowledged.

// PendingSync is a set of unsynced writes. The goroutine that syncs them owns the value until it is passed to
// Writer.MarkSynced.
type PendingSync struct {
	dir     *os.File // the directory, which must be synced too if a file was created; otherwise nil
	files   []*file
	lengths []uint32 // lengths[i] is how many bytes of records files[i] had when this sync was prepared.
}

// PendingSync returns the unsynced writes. Pass the result to MarkSynced before calling PendingSync again.
func (w *Writer) PendingSync() *PendingSync {
	u := &PendingSync{}
	for _, f := range append(w.unsynced, w.current) {
		// Include only files with unsynced records. The worker may close any other file before the background sync
		// runs, and syncing a closed file would fail.
		if f.published < f.length {
			u.files, u.lengths = append(u.files, f), append(u.lengths, f.length)
		}
	}
	if w.unsyncedDir != nil {
		u.dir, w.unsyncedDir = w.unsyncedDir, nil
		if w.spare != nil {
			u.files, u.lengths = append(u.files, w.spare), append(u.lengths, 0)
		}
	}
	return u
}

// Sync makes the writes durable. It may run concurrently with the writer. After an error the
// state of the disk is unknown, and the process must exit.
func (u *PendingSync) Sync() error {
	for _, f := range u.files {
		if err := unix.Fdatasync(int(f.data.Fd())); err != nil {
			return fmt.Errorf("sync %s of the raft log: %w", f.name, err)
		}
	}
	if u.dir == nil {
		return nil
	}
	defer u.dir.Close()
	if err := u.dir.Sync(); err != nil {
		return fmt.Errorf("sync the raft log directory: %w", err)
	}
	return nil
}

// noteNewFile makes the next sync include the directory, so that a newly created file survives a power failure. It
// opens the directory now, so that the sync does not fail if the directory is removed meanwhile.
func (w *Writer) noteNewFile() error {
	if !w.dir.options.Disk {
		return nil
	}
	dir, err := os.Open(w.dir.options.Path)
	if err != nil {
		return err
	}
	// Close the previous handle, so that it does not leak. There is one only if several files are created without a
	// sync in between, which happens in Dir.Begin. Closing a nil handle is harmless.
	_ = w.unsyncedDir.Close()
	w.unsyncedDir = dir
	return nil
}

// MarkSynced records in the files' headers that the given writes have been synced.
func (w *Writer) MarkSynced(u *PendingSync) {
	for i, f := range u.files {
		if f != w.spare {
			f.publish(u.lengths[i])
		}
	}
	open := w.unsynced[:0]
	for _, f := range w.unsynced {
		if f.published == f.length {
			f.close()
		} else {
			open = append(open, f)
		}
	}
	w.unsynced = open
}

// retire ends the writing of a file. If the file has unsynced records, it stays open for the next sync.
func (w *Writer) retire(f *file) {
	if f.published < f.length {
		w.unsynced = append(w.unsynced, f)
		return
	}
	f.close()
}

// syncNow syncs all writes, and records that in the files' headers. Only Begin uses it, at startup, because a running
// worker must not wait for the disk.
func (w *Writer) syncNow() error {
	if !w.dir.options.Disk {
		return nil
	}
	u := w.PendingSync()
	if err := u.Sync(); err != nil {
		return err
	}
	w.MarkSynced(u)
	return nil
}
