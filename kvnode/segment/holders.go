package segment

import (
	"cmp"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
)

// Holder is a replica that still needs records in a worker's oldest file, and so prevents the removal of that file.
type Holder struct {
	Peer ident.PeerID
	// Last is the index of the replica's last entry in the oldest file, or 0 if only its hard state lies there.
	Last uint64
}

// maxHolders is the most replicas that Writer.Holders returns. It limits how many Raft logs a worker compacts or
// rewrites in one turn to free its oldest file.
const maxHolders = 8

// Holders returns up to maxHolders replicas whose logs prevent the deletion of the worker's oldest segment file. It
// returns nil if that file need not be deleted yet. For each replica, the caller should either compact the log up to
// Holder.Last, or write the whole log again to the current file. The result is valid until the next call.
func (w *Writer) Holders() []Holder {
	if !w.oldestIsMissing() && !w.crowded() {
		return nil
	}
	w.holders = w.holders[:0]
	for p, t := range w.tracks {
		if t.heldFile == w.oldestNeeded {
			w.holders = append(w.holders, Holder{p, t.lastIn(w.oldestNeeded)})
		}
	}
	slices.SortFunc(w.holders, func(a, b Holder) int { return cmp.Compare(a.Peer, b.Peer) })
	return w.holders[:min(len(w.holders), maxHolders)]
}

// oldestIsMissing reports whether a file that is still needed has disappeared, and the Writer has since moved on to a
// newer file. The affected logs can then be written again to that newer file.
func (w *Writer) oldestIsMissing() bool {
	return w.abandoned(w.oldestNeeded) && !w.abandoned(w.current.name.number)
}

// crowded reports whether the worker should copy Raft logs out of its oldest file, so that the file can be deleted.
// This is worthwhile if the worker's files together exceed CrowdedBytes, and enough of their data is obsolete.
func (w *Writer) crowded() bool {
	total := w.total - w.obsoleteBytes()
	if w.oldestNeeded == w.current.name.number || total <= w.dir.options.CrowdedBytes {
		return false
	}
	needed := int64(0)
	for _, t := range w.tracks {
		needed += t.bytes()
	}
	// Require two files' worth of obsolete data. Up to one file's worth may be in the current file, which cannot be
	// deleted. The rest ensures that a cleanup frees at least one whole file.
	return total-needed >= 2*w.dir.options.FileBytes
}

// Holds reports whether a replica still needs records in the oldest file.
func (w *Writer) Holds(p ident.PeerID) bool {
	t := w.tracks[p]
	return t != nil && t.heldFile == w.oldestNeeded
}

// obsoleteBytes returns the total size of the files that no replica needs any more, but that have not been deleted
// yet.
func (w *Writer) obsoleteBytes() int64 {
	bytes := int64(0)
	for i := 0; w.files[i].number < w.oldestNeeded; i++ {
		bytes += w.files[i].bytes
	}
	return bytes
}
