package segment

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/durable"
)

// On a disk a record counts when it is synced, and the published length says
// how far that is. It reaches the disk with a later sync, so what a start finds
// of it may be behind, never ahead. Every byte below it must be whole; behind
// it lies what nobody was told of, and perhaps some of what was synced last, up
// to the first record that does not match its checksum. Since a machine may
// lose power between the blocks of one write, whole records behind a torn one
// prove nothing: they were not promised either.

// Unkept is what was written and does not count yet. It belongs to whoever
// syncs it until it goes back to its writer.
type Unkept struct {
	dir   string // whose names have to be synced too; "" if not
	files []*file
	reach []uint32 // how far each was written
}

// Unkept takes what has been written until now. Take the next when Kept was
// called for this one.
func (w *Writer) Unkept() *Unkept {
	u := &Unkept{}
	for _, f := range append(w.left, w.current) {
		// One that is kept already may be closed before the sync comes to it.
		if f.kept < f.length {
			u.files, u.reach = append(u.files, f), append(u.reach, f.length)
		}
	}
	if w.made {
		u.dir, w.made = w.dir.options.Path, false
		if w.spare != nil {
			u.files, u.reach = append(u.files, w.spare), append(u.reach, 0)
		}
	}
	return u
}

// Sync makes it outlive the machine. It may run beside the writer. After an
// error nobody knows what the disk holds: the process must end.
func (u *Unkept) Sync() error {
	for _, f := range u.files {
		if err := unix.Fdatasync(int(f.data.Fd())); err != nil {
			return fmt.Errorf("sync %s of the raft log: %w", f.name, err)
		}
	}
	if u.dir == "" {
		return nil
	}
	if err := durable.SyncDir(u.dir); err != nil {
		return fmt.Errorf("sync the raft log directory: %w", err)
	}
	return nil
}

// Kept makes count what was synced.
func (w *Writer) Kept(u *Unkept) {
	for i, f := range u.files {
		if f != w.spare {
			f.publish(u.reach[i])
		}
	}
	open := w.left[:0]
	for _, f := range w.left {
		if f.kept == f.length {
			f.close()
		} else {
			open = append(open, f)
		}
	}
	w.left = open
}

// leave ends the writing of a file. One that has to be synced stays open.
func (w *Writer) leave(f *file) {
	if f.kept < f.length {
		w.left = append(w.left, f)
		return
	}
	f.close()
}

// settle makes all that was written count, at a start, when there is time to
// wait for it.
func (w *Writer) settle() error {
	if !w.dir.options.Disk {
		return nil
	}
	u := w.Unkept()
	if err := u.Sync(); err != nil {
		return err
	}
	w.Kept(u)
	return nil
}
