package segment

import (
	"fmt"
	"os"

	"go.etcd.io/raft/v3"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// Writer writes one sequence of files. It belongs to one worker.
type Writer struct {
	dir      *Dir
	sequence uint64
	limit    int64 // the most bytes that all files may take

	// files lists the worker's files, which are numbered without gaps. The order is: obsolete files, files that are
	// still needed, the current file, and the file that was created in advance.
	files   []fileInfo
	current *file
	spare   *file // the next file, created in advance; may be nil
	// These two fields are used only for a log on disk. The first lists the earlier files that still have unsynced
	// records. The second is the open directory, if files were created since the directory's last sync.
	unsynced    []*file
	unsyncedDir *os.File
	before      Mark  // the end of the previous file
	total       int64 // bytes of all files

	oldestNeeded uint64 // the oldest file that is needed
	confirmed    Span   // the range of files that the manifest lists
	spanPending  bool   // PrepareRotation returned a span, and ConfirmSpan has not been called
	// newestMissing is the number of the newest file that was found removed or replaced, or 0.
	newestMissing uint64
	// restoreFailure is why the log's directory could not be recreated after its removal. The next call of Check
	// allows another attempt.
	restoreFailure error

	tracks  map[ident.PeerID]*track
	turn    uint64 // counts the calls of Write, including failed calls
	records encoder
	holders []Holder // reused for the result of Holders
}

// fileInfo is a file in the directory.
type fileInfo struct {
	number  uint64
	inode   uint64
	bytes   int64
	holders int // replicas whose oldest needed record lies in this file
}

// Begin starts one worker's series of files, and writes the whole logs of its recovered replicas into them. The files
// become valid once a synced manifest lists the Writer's Span and ConfirmSpan has been called. After an error Begin
// leaves no files.
func (d *Dir) Begin(sequence int, images []raftlog.Frame) (*Writer, error) {
	invariant.True(sequence >= 0 && sequence < d.options.Workers, "segment: sequence %d of %d", sequence, d.options.Workers)
	// The recovered logs may exceed Options.BudgetBytes, because the previous boot may have had a larger budget.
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
	// Allow extra space if the recovered logs are large. They shrink only once their entries are committed and
	// applied, which takes further writes. ConfirmSpan lowers the limit again.
	w.limit = w.limitForTotal()
	return w.syncNow()
}

// limitForTotal returns the size limit of the worker's files: its share of the budget, raised if necessary so that
// half a share is free.
func (w *Writer) limitForTotal() int64 {
	share := w.dir.options.share()
	return max(share, w.total+share/2)
}

// Span returns the manifest entry that covers all writes so far.
func (w *Writer) Span() Span {
	return Span{
		Oldest:  w.oldestNeeded,
		Newest:  w.files[len(w.files)-1].number,
		Reached: Mark{w.current.name.number, w.current.published},
	}
}

// Write appends the frames of a turn. For a log in memory, they are published (declared valid in the file's header)
// when Write returns. For a log on disk, MarkSynced publishes them. After an error none of the frames is ever
// published. The first frame of a replica must be an Image, or a Reset with a hard state.
//
// After ErrFull the writer is unchanged, and the frames may be retried. A turn with only Image frames may exceed the
// worker's size limit, because images make old files obsolete.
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

// append writes records to the current file. For a log in memory, it also declares them valid in the file's header.
// For a log on disk, that happens only after a sync.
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

// encode appends the records of a frame to the buffer for this turn's write. It changes nothing that a failed write
// would have to undo.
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
	if t == nil || !t.live && t.turn != w.turn {
		invariant.True(false, "segment: the first frame of %v is no image", f.Peer)
	}
	p, stated := t.positionFor(f, w.turn, w.current.name.number)
	w.records.frame(appendRecord, f, p, stated)
}

// trackOf returns the track of a replica, which records the files that hold the replica's log. It creates the track
// if necessary. A new track keeps no file from being freed until the replica's first frame is written.
func (w *Writer) trackOf(p ident.PeerID) *track {
	t := w.tracks[p]
	if t == nil {
		t = &track{}
		w.tracks[p] = t
	}
	return t
}

// published updates, after a frame has been written, which files the frame's replica needs.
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

// fileInfo returns a file by its number.
func (w *Writer) fileInfo(number uint64) *fileInfo { return &w.files[number-w.files[0].number] }

// Room is how many bytes may still be written before ErrFull. A worker refuses new writes while little room is
// left, because a write that has entered a log can no longer be refused.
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

// hasHard says whether a frame carries a hard state.
func hasHard(f *raftlog.Frame) bool { return !raft.IsEmptyHardState(f.HardState) }
