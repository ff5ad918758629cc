package segment

import (
	"errors"
	"fmt"
	"os"

	"github.com/miruvor/miruvor/internal/process/invariant"
)

// PrepareRotation prepares the worker's switch to its next segment file, and is called after each turn. It creates
// the next file once the current one is half full or has disappeared. It also checks which old files are no longer
// needed.
//
// If the range of files in use has changed, it returns the new range and true. The caller must save that range in the
// Manifest, and then call ConfirmSpan. Until then PrepareRotation does nothing, and the current file may grow beyond
// FileBytes.
func (w *Writer) PrepareRotation() (Span, bool, error) {
	if w.spanPending {
		return Span{}, false, nil
	}
	if w.abandoned(w.current.name.number) {
		// The current file is unusable, because log files were deleted from outside. Switch to the next file now.
		// Write would do so too, but an idle worker does not call Write.
		w.RotateIfDue()
	}
	// Ignore ErrFull here, because Write reports a full file system.
	if err := w.addSpareIfDue(); err != nil && !errors.Is(err, ErrFull) {
		return Span{}, false, err
	}
	for w.oldestNeeded < w.current.name.number && w.fileInfo(w.oldestNeeded).holders == 0 {
		w.oldestNeeded++
	}
	span := w.Span()
	if span.Oldest == w.confirmed.Oldest && span.Newest == w.confirmed.Newest {
		return Span{}, false, nil
	}
	w.spanPending = true
	return span, true, nil
}

// ConfirmSpan tells the Writer that s has been saved as its range of valid files. The Writer may now write to the
// newest file in the range, and deletes the files before the range. An error only means that some of those old files
// remain until the next start.
func (w *Writer) ConfirmSpan(s Span) error {
	invariant.True(s.Oldest <= w.oldestNeeded && s.Newest <= w.files[len(w.files)-1].number && s.Oldest >= w.files[0].number,
		"segment: the record names files %d to %d of sequence %d, which holds %d to %d",
		s.Oldest, s.Newest, w.sequence, w.oldestNeeded, w.files[len(w.files)-1].number)
	w.confirmed, w.spanPending = s, false
	gone := int(s.Oldest - w.files[0].number)
	var errs []error
	for _, h := range w.files[:gone] {
		errs = append(errs, removeFile(w.path(h.number)))
		w.total -= h.bytes
	}
	w.files = append(w.files[:0], w.files[gone:]...)
	w.limit = min(w.limit, w.limitForTotal())
	return errors.Join(errs...)
}

// full reports whether the current file has reached Options.FileBytes.
func (w *Writer) full() bool { return int64(w.current.length) >= w.dir.options.FileBytes }

// addSpareIfDue creates the next segment file (the spare) in advance. It does so once the current file is half full,
// or is unusable because another program has deleted log files.
func (w *Writer) addSpareIfDue() error {
	halfFull := int64(w.current.length) >= w.dir.options.FileBytes/2
	if w.spare != nil || (!halfFull && !w.abandoned(w.current.name.number)) {
		return nil
	}
	if w.restoreFailure == nil {
		// Check whether another program has deleted log files, and recreate the directory if necessary. w.Check also
		// runs periodically, but a busy worker changes files so fast that a deletion could go unnoticed. The error of
		// w.Check is ignored here, because the periodic call reports it.
		_ = w.Check()
		w.restoreFailure = w.dir.restore()
	}
	if w.restoreFailure != nil {
		return w.restoreFailure
	}
	return w.addSpare()
}

func (w *Writer) addSpare() error {
	number := uint64(1)
	if n := len(w.files); n > 0 {
		number = w.files[n-1].number + 1
	}
	f, err := w.create(number)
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
	w.files = append(w.files, fileInfo{number: number, inode: f.inode, bytes: f.size()})
	w.total += f.size()
	return nil
}

// create creates an empty segment file. Its directory entry becomes durable with the next sync. After an error, no
// file is left behind.
func (w *Writer) create(number uint64) (*file, error) {
	f, err := createFile(w.dir.options.Path, w.dir.header(w.sequence, number))
	if err != nil {
		return nil, err
	}
	if err := w.noteNewFile(); err != nil {
		f.close()
		return nil, errors.Join(err, removeFile(w.path(number)))
	}
	return f, nil
}

// RotateIfDue switches to the next file if the current file is full, or if log files have disappeared. The switch is
// put off until the stored Manifest lists the next file, which the caller reports with ConfirmSpan. Every Write calls
// RotateIfDue.
func (w *Writer) RotateIfDue() {
	due := w.full() || w.abandoned(w.current.name.number)
	if due && w.spare != nil && w.spare.name.number <= w.confirmed.Newest {
		w.rotate()
	}
}

// rotate switches to the next file.
func (w *Writer) rotate() {
	if w.current != nil {
		w.before = Mark{w.current.name.number, w.current.length}
		w.retire(w.current)
	}
	w.current, w.spare = w.spare, nil
}

func (w *Writer) path(number uint64) string {
	return w.dir.path(fileName{w.dir.options.Boot, w.sequence, number})
}
