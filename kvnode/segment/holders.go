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

// maxHolders bounds the replicas that Holders returns, and so the logs that one turn compacts or rewrites.
const maxHolders = 8

// Holders returns up to maxHolders replicas that still need the oldest file, if that file should be freed. The caller
// frees the file by compacting each replica's log up to Holder.Last, or by writing the whole log again as an image.
// The result is valid until the next call.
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

// oldestIsMissing reports whether files have disappeared so that the oldest needed file is unusable, while the
// current file is intact. The logs can then be written again to the current file.
func (w *Writer) oldestIsMissing() bool {
	return w.abandoned(w.oldestNeeded) && !w.abandoned(w.current.name.number)
}

// crowded reports whether the files exceed CrowdedBytes. It returns false while most of the data is still needed,
// because rewriting the logs would then free nothing.
func (w *Writer) crowded() bool {
	total := w.total - w.obsoleteBytes()
	if w.oldestNeeded == w.current.name.number || total <= w.dir.options.CrowdedBytes {
		return false
	}
	needed := int64(0)
	for _, t := range w.tracks {
		needed += t.bytes()
	}
	// Up to one file's worth of obsolete data is in the current file, where rewriting the logs cannot free it.
	return total-needed >= 2*w.dir.options.FileBytes
}

// Holds reports whether a replica still needs records in the oldest file.
func (w *Writer) Holds(p ident.PeerID) bool {
	t := w.tracks[p]
	return t != nil && t.heldFile == w.oldestNeeded
}

// obsoleteBytes is the size of the files that await removal from the manifest.
func (w *Writer) obsoleteBytes() int64 {
	bytes := int64(0)
	for i := 0; w.files[i].number < w.oldestNeeded; i++ {
		bytes += w.files[i].bytes
	}
	return bytes
}
