package segment

import (
	"fmt"
	"os"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// Writer writes the Raft logs of one worker's replicas to a numbered series of segment files. Only that worker uses
// it.
type Writer struct {
	dir      *Dir
	sequence uint64
	limit    int64 // limit is the maximum total size of this worker's files, in bytes.

	// files lists the worker's files, oldest first. Their numbers are consecutive. The list may begin with obsolete
	// files that await deletion. It ends with w.current, followed by w.spare if there is one.
	files   []fileInfo
	current *file
	spare   *file // the next file, created in advance; may be nil
	// For a log on disk, these two fields say what the next sync must cover besides the current file. "unsynced"
	// lists the earlier files with unsynced records. unsyncedDir is the open directory if a file was created since
	// the last sync, and nil otherwise.
	unsynced    []*file
	unsyncedDir *os.File
	before      Mark  // the number and final length of the previous file
	total       int64 // bytes of all files

	oldestNeeded uint64 // oldestNeeded is the number of the oldest file that any replica still needs.
	// confirmed is the range of this worker's files that the stored Manifest lists, and that a restart would read.
	confirmed Span
	// spanPending is true while the caller is saving a new range of files (a Span) in the Manifest. PrepareRotation
	// sets it, and ConfirmSpan clears it.
	spanPending bool
	// newestMissing is the number of the newest file that was found removed or replaced, or 0.
	newestMissing uint64
	// restoreFailure is the error from trying to recreate the log's directory after it was removed. No further
	// attempt is made until Writer.Check clears this field.
	restoreFailure error

	tracks  map[ident.PeerID]*track
	turn    uint64 // counts the calls of Write, including failed calls
	records encoder
	holders []Holder // reused for the result of Holders
}

type fileInfo struct {
	number  uint64
	inode   uint64
	bytes   int64
	holders int // holders counts the replicas for which this is the oldest file that they need.
}

// Begin creates one worker's first segment files of this boot, and writes the recovered logs ("images") into them.
// "sequence" is the worker's number. After an error Begin leaves no files.
//
// A restart ignores the new files until the Manifest lists them. So the caller must save Writer.Span in the Manifest,
// sync it, and call ConfirmSpan.
func (d *Dir) Begin(sequence int, images []raftlog.Frame) (*Writer, error) {
	invariant.True(sequence >= 0 && sequence < d.options.Workers, "segment: sequence %d of %d", sequence, d.options.Workers)
	// Start with the highest possible size limit. The recovered logs may exceed Options.BudgetBytes, because the
	// previous boot may have had a larger limit.
	w := &Writer{dir: d, sequence: uint64(sequence), limit: maxBudgetBytes, oldestNeeded: 1, tracks: map[ident.PeerID]*track{}}
	if err := w.begin(images); err != nil {
		w.Close()
		for _, h := range w.files {
			_ = removeFile(w.path(h.number)) // the next start removes any file that remains
		}
		return nil, fmt.Errorf("begin sequence %d of the raft log: %w", sequence, err)
	}
	return w, nil
}

func (w *Writer) begin(images []raftlog.Frame) error {
	if err := w.addSpare(); err != nil {
		return err
	}
	w.rotate()
	for i := range images {
		invariant.True(images[i].Kind == raftlog.Image, "segment: a sequence begins with images")
		if w.full() {
			if err := w.addSpare(); err != nil {
				return err
			}
			w.rotate()
		}
		if err := w.Write(images[i : i+1]); err != nil {
			return err
		}
	}
	// Set the size limit so that there is room for new writes. If the recovered logs are large, this limit is higher
	// than usual until ConfirmSpan lowers it. Without the room the worker would be stuck: a log shrinks only after
	// its entries commit, and committing needs writes.
	w.limit = w.limitForTotal()
	return w.syncNow()
}

// limitForTotal returns the limit on the total size of the worker's files. Normally this is the worker's share of
// Options.BudgetBytes. If the files already take more than half of that share, the limit is their current size plus
// half of the share.
func (w *Writer) limitForTotal() int64 {
	share := w.dir.options.share()
	return max(share, w.total+share/2)
}

// Span returns the range of files that the Writer uses now, and where their valid records end. The caller saves it in
// the Manifest.
func (w *Writer) Span() Span {
	return Span{
		Oldest:  w.oldestNeeded,
		Newest:  w.files[len(w.files)-1].number,
		Reached: Mark{w.current.name.number, w.current.published},
	}
}

// Write appends the frames of one turn. A frame is one change to a replica's log. A replica's first frame must define
// its whole log: either a raftlog.Image, or a raftlog.Reset with a hard state.
//
// For a log in memory, Write also marks the frames as valid in the file's header. For a log on disk, MarkSynced does
// so after the sync. The frames of a failed Write never become valid. After ErrFull they may be retried.
//
// If all frames are Images, Write may exceed the worker's size limit, because Images allow old files to be deleted.
func (w *Writer) Write(frames []raftlog.Frame) error {
	w.turn++
	w.RotateIfDue()
	w.records.reset(w.current.sum)
	if w.current.length == 0 && w.before.Number > 0 {
		w.records.seal(w.before.Number, w.before.Length)
	}
	seals := len(w.records.buf)
	w.records.reserve(frames)
	images := true
	for i := range frames {
		images = images && frames[i].Kind == raftlog.Image
		w.encode(&frames[i])
	}
	if len(w.records.buf) == seals {
		return nil
	}
	if err := w.append(w.records.buf, images); err != nil {
		return err
	}
	for i := range frames {
		w.published(&frames[i])
	}
	return nil
}

// append writes records to the current file. For a log in memory, it also marks them as valid in the file's header.
// For a log on disk, MarkSynced marks them after the sync.
//
// "reserve" raises the worker's size limit by a quarter. It is for writes that allow old files to be deleted.
func (w *Writer) append(records []byte, reserve bool) error {
	limit := w.limit
	if reserve {
		limit += limit / 4
	}
	if w.total+int64(len(records)) > limit {
		return fmt.Errorf("%w: %s of this worker's %s are taken", ErrFull, bytesText(w.total), bytesText(limit))
	}
	if err := w.current.write(records); noSpace(err) {
		return fmt.Errorf("%w: %w", ErrFull, err)
	} else if err != nil {
		return fmt.Errorf("write the raft log: %w", err)
	}
	if f := w.current; !w.dir.options.Disk && !f.publish(f.length) {
		f.length -= uint32(len(records))
		f.published = f.length
		return fmt.Errorf("%w: the file system cannot update the header of %s", ErrFull, f.name)
	}
	w.total += int64(len(records))
	w.fileInfo(w.current.name.number).bytes += int64(len(records))
	return nil
}

// encode adds f to the buffer for this turn's write. The Writer does not count the change as stored until that write
// succeeds. So a failed write leaves nothing to undo.
func (w *Writer) encode(f *raftlog.Frame) {
	switch f.Kind {
	case raftlog.Append:
		w.encodeAppend(f)
	case raftlog.Image:
		w.trackOf(f.Peer).learn(w.turn, f.Base.Index)
		w.records.image(f)
	case raftlog.Reset:
		t := w.trackOf(f.Peer)
		invariant.True(t.live || t.turn == w.turn || hasHard(f), "segment: a replica begins with a reset that has no hard state")
		t.learn(w.turn, f.Base.Index)
		w.records.frame(resetRecord, f, f.Base, true)
	case raftlog.Forget:
		w.records.record(forgetRecord, f, nil, nil, nil)
	default:
		invariant.True(false, "segment: a frame of the unknown kind %d", f.Kind)
	}
}

func (w *Writer) encodeAppend(f *raftlog.Frame) {
	if len(f.Entries) == 0 && !hasHard(f) {
		return
	}
	t := w.tracks[f.Peer]
	if t == nil || (!t.live && t.turn != w.turn) {
		invariant.True(false, "segment: the first frame of %v is no image", f.Peer)
	}
	p, stated := t.positionFor(f, w.turn, w.current.name.number)
	w.records.frame(appendRecord, f, p, stated)
}

// trackOf returns a replica's track. It creates an empty track if necessary. An empty track does not prevent the
// deletion of any file.
func (w *Writer) trackOf(p ident.PeerID) *track {
	t := w.tracks[p]
	if t == nil {
		t = &track{}
		w.tracks[p] = t
	}
	return t
}

// published is called once f has been written successfully. It updates the Writer's record of which segment files that
// replica needs.
func (w *Writer) published(f *raftlog.Frame) {
	t := w.tracks[f.Peer]
	switch {
	case f.Kind == raftlog.Forget:
		if t != nil {
			w.unpin(t)
			delete(w.tracks, f.Peer)
		}
		return
	case f.Kind == raftlog.Append && len(f.Entries) == 0 && !hasHard(f):
		return
	}
	invariant.True(t != nil, "segment: a replica was written to after it was forgotten")
	t.published(f, w.current.name.number)
	w.repin(t)
}

// Compacted records that a replica no longer needs its log entries up to the given index.
func (w *Writer) Compacted(p ident.PeerID, index uint64) {
	if t := w.tracks[p]; t != nil && t.live {
		t.compacted(index)
		w.repin(t)
	}
}

func (w *Writer) repin(t *track) {
	if oldest := t.oldest(); oldest != t.heldFile {
		w.unpin(t)
		t.heldFile = oldest
		w.fileInfo(oldest).holders++
	}
}

func (w *Writer) unpin(t *track) {
	if t.heldFile != 0 {
		w.fileInfo(t.heldFile).holders--
		t.heldFile = 0
	}
}

func (w *Writer) fileInfo(number uint64) *fileInfo { return &w.files[number-w.files[0].number] }

// Room returns how many more bytes fit before Writer.Write returns ErrFull. The worker checks it before proposing a
// client's request. Once the request is in a Raft log, it is too late to refuse it.
func (w *Writer) Room() int64 { return max(0, w.limit-w.total) }

// Close closes the files, but does not remove them.
func (w *Writer) Close() {
	for _, f := range append(w.unsynced, w.current, w.spare) {
		if f != nil {
			f.close()
		}
	}
	_ = w.unsyncedDir.Close() // closing a nil file only returns an error
	w.unsynced, w.unsyncedDir, w.current, w.spare = nil, nil, nil, nil
}

func hasHard(f *raftlog.Frame) bool { return !f.HardState.IsEmpty() }
