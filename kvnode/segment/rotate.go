package segment

import (
	"errors"
	"fmt"
	"os"

	"github.com/miruvor/miruvor/internal/invariant"
)

// Tend does what a turn leaves to be done: it makes the next file when the
// current one is half full, and finds the files that nobody needs. If the
// store's record then has to change it returns true and what the record has to
// say; nothing more is asked until Vouched. Meanwhile the current file grows
// beyond its size.
func (w *Writer) Tend() (Span, bool, error) {
	if w.asked {
		return Span{}, false, nil
	}
	if w.spare == nil && int64(w.current.length) >= w.dir.options.FileBytes/2 {
		// A full file system is no fault here: Write says so in time.
		if err := w.addSpare(); err != nil && !errors.Is(err, ErrFull) {
			return Span{}, false, err
		}
	}
	for w.kept < w.current.name.number && w.held(w.kept).pins == 0 {
		w.kept++
	}
	span := w.Span()
	if span.Oldest == w.vouched.Oldest && span.Newest == w.vouched.Newest {
		return Span{}, false, nil
	}
	w.asked = true
	return span, true, nil
}

// Vouched says that the store's record names exactly this span. Its newest
// file may be written now, and those before its oldest are unlinked: an error
// only means that some stay until the next start.
func (w *Writer) Vouched(s Span) error {
	invariant.True(s.Oldest <= w.kept && s.Newest <= w.files[len(w.files)-1].number && s.Oldest >= w.files[0].number,
		"segment: the record names files %d to %d of sequence %d, which holds %d to %d",
		s.Oldest, s.Newest, w.sequence, w.kept, w.files[len(w.files)-1].number)
	w.vouched, w.asked = s, false
	gone := int(s.Oldest - w.files[0].number)
	var errs []error
	for _, h := range w.files[:gone] {
		errs = append(errs, removeFile(w.path(h.number)))
		w.total -= h.bytes
	}
	w.files = append(w.files[:0], w.files[gone:]...)
	return errors.Join(errs...)
}

// full says that the current file has reached its size.
func (w *Writer) full() bool { return int64(w.current.length) >= w.dir.options.FileBytes }

// addSpare makes the next file.
func (w *Writer) addSpare() error {
	number := uint64(1)
	if n := len(w.files); n > 0 {
		number = w.files[n-1].number + 1
	}
	f, err := createFile(w.dir.options.Path, w.dir.header(w.sequence, number))
	if noSpace(err) {
		return fmt.Errorf("%w: %w", ErrFull, err)
	}
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%w: %w", ErrVanished, err)
	}
	if err != nil {
		return fmt.Errorf("make the next file of the raft log: %w", err)
	}
	w.spare = f
	w.files = append(w.files, held{number: number, bytes: f.size()})
	w.total += f.size()
	w.made = w.dir.options.Disk
	return nil
}

// RotateIfDue goes on in the next file if the current one has reached its size and
// the next is recorded. Write does this itself.
func (w *Writer) RotateIfDue() {
	if w.full() && w.spare != nil && w.spare.name.number <= w.vouched.Newest {
		w.rotate()
	}
}

// rotate goes on in the spare file.
func (w *Writer) rotate() {
	if w.current != nil {
		w.before = Mark{w.current.name.number, w.current.length}
		w.leave(w.current)
	}
	w.current, w.spare = w.spare, nil
}

// Check says whether the files are still where they were made. Look now and
// then: logind removes a user's shared memory at logout (RemoveIPC), and an
// operator may clean up too much.
func (w *Writer) Check() error {
	for _, h := range w.files {
		info, err := os.Lstat(w.path(h.number))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("look for the files of the raft log: %w", err)
		}
		if err != nil || h.number == w.current.name.number && inodeOf(info) != w.current.inode {
			return fmt.Errorf("%w: %s was removed or replaced under the running store; keep others from cleaning %s (systemd: RuntimeDirectory, or RemoveIPC=no) and restart the store, one at a time",
				ErrVanished, w.path(h.number), w.dir.options.Path)
		}
	}
	return nil
}

func (w *Writer) path(number uint64) string {
	return w.dir.path(fileName{w.dir.options.Boot, w.sequence, number})
}
