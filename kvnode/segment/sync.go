package segment

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// For a log on disk, the length in a file's header (the published length) covers only synced records. The length
// itself is persisted by a later sync, so after a crash it may be too short, but never too long. All bytes within
// that length must be intact.
//
// The records beyond that length may have been synced too, so recovery accepts them up to the first bad checksum.
// Intact records can follow a torn record, because power can fail between the blocks of one write. Such records were
// never acknowledged, and are ignored.

// PendingSync is a set of unsynced writes. The syncing goroutine owns it until MarkSynced.
type PendingSync struct {
	dir     *os.File // the directory, which must be synced too if a file was created; otherwise nil
	files   []*file
	lengths []uint32 // the bytes of records that were written to each file
}

// PendingSync returns the unsynced writes. Pass the result to MarkSynced before calling PendingSync again.
func (w *Writer) PendingSync() *PendingSync {
	u := &PendingSync{}
	for _, f := range append(w.unsynced, w.current) {
		// Skip synced files: they may be closed before Sync runs.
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

// noteNewFile makes the next sync cover the name of a file that was just created. It opens the
// directory now, so that the sync does not fail if the directory is removed meanwhile.
func (w *Writer) noteNewFile() error {
	if !w.dir.options.Disk {
		return nil
	}
	dir, err := os.Open(w.dir.options.Path)
	if err != nil {
		return err
	}
	_ = w.unsyncedDir.Close() // This is usually nil, because only Begin creates two files without a sync in between.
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

// syncNow syncs all writes, and records that in the files' headers. It blocks, so only Begin uses it.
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
