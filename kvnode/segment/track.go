package segment

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// track records which files hold a replica's log. A write changes that information only once the write has succeeded.
type track struct {
	live bool // true once a frame of the replica has been written successfully

	base raftlog.Position // entries up to this position are no longer needed
	last uint64           // the index of the last entry, or of the base if the log is empty
	// extents give the file and the term of each entry, in ascending order. The first extent may begin at or before
	// the base.
	extents  []extent
	hardFile uint64 // the number of the file with the newest hard state
	heldFile uint64 // the number of the oldest file that the replica needs, or 0 before its first write

	// knownIn is a file number, and the field known is a log index. A replay that starts at that file learns the log
	// from that index on. A record that starts at an earlier index must state its log position explicitly.
	knownIn, known uint64
	// turn is the number of a write, and turnKnown is the log index from which that write's records describe the log.
	// They take the place of the fields knownIn and known while the records are encoded but not yet written.
	turn, turnKnown uint64
}

// extent is a run of entries with the same term in the same file.
type extent struct {
	first, term, file uint64
	bytes             int64
}

// entryBytes is roughly what an entry takes besides its data.
const entryBytes = 8

// positionFor returns the log position that an append record must state, if a replay could not infer that position
// from the earlier records of the same file.
func (t *track) positionFor(f *raftlog.Frame, turn, file uint64) (p raftlog.Position, stated bool) {
	known, ok := t.known, t.knownIn == file
	if t.turn == turn {
		known, ok = t.turnKnown, true
	}
	index := t.last
	if len(f.Entries) > 0 {
		index = f.Entries[0].Index - 1
	}
	if ok && (len(f.Entries) == 0 || index >= known) {
		t.learn(turn, known)
		return p, false
	}
	t.learn(turn, index)
	return raftlog.Position{Index: index, Term: t.termAt(index)}, true
}

// learn records the index from which this turn's records describe the log.
func (t *track) learn(turn, index uint64) { t.turn, t.turnKnown = turn, index }

// termAt returns the term at an index between t.base and t.last.
func (t *track) termAt(index uint64) uint64 {
	if index == t.base.Index {
		return t.base.Term
	}
	invariant.True(index > t.base.Index && index <= t.last, "segment: a record begins outside its log")
	at := len(t.extents) - 1
	for t.extents[at].first > index {
		at--
	}
	return t.extents[at].term
}

// published records that a frame of the replica has been written to the file with the given number.
func (t *track) published(f *raftlog.Frame, file uint64) {
	if f.Kind != raftlog.Append {
		t.base, t.last, t.extents = f.Base, f.Base.Index, t.extents[:0]
	}
	if f.Kind == raftlog.Image || hasHard(f) {
		t.hardFile = file
	}
	t.append(f.Entries, file)
	t.trim()
	t.live = true
	t.knownIn, t.known = file, t.turnKnown
}

func (t *track) append(entries []raftpb.Entry, file uint64) {
	if len(entries) == 0 {
		return
	}
	first := entries[0].Index
	invariant.True(first > t.base.Index && first <= t.last+1, "segment: entries were appended that do not follow the log")
	t.cut(first)
	for i := range entries {
		e := &entries[i]
		n := len(t.extents)
		if n == 0 || t.extents[n-1].term != e.Term || t.extents[n-1].file != file {
			t.extents = append(t.extents, extent{first: e.Index, term: e.Term, file: file})
			n++
		}
		t.extents[n-1].bytes += int64(len(e.Data)) + entryBytes
	}
	t.last = entries[len(entries)-1].Index
}

// cut drops the entries from the given index on.
func (t *track) cut(first uint64) {
	n := len(t.extents)
	for n > 0 && t.extents[n-1].first >= first {
		n--
	}
	if n > 0 && t.endOf(n-1) >= first {
		t.extents[n-1].bytes = t.share(n-1, t.extents[n-1].first, first-1)
	}
	t.extents = t.extents[:n]
	t.last = first - 1
}

// compacted records that the entries up to an index are no longer needed.
func (t *track) compacted(index uint64) {
	index = min(index, t.last)
	if index <= t.base.Index {
		return
	}
	t.base = raftlog.Position{Index: index, Term: t.termAt(index)}
	t.trim()
}

// trim forgets extents of which no entry is needed.
func (t *track) trim() {
	n := 0
	for n < len(t.extents) && t.endOf(n) <= t.base.Index {
		n++
	}
	if n > 0 {
		t.extents = append(t.extents[:0], t.extents[n:]...)
	}
}

// bytes estimates the size of an image of the replica's whole log.
func (t *track) bytes() int64 {
	total := int64(0)
	for i := range t.extents {
		total += t.share(i, max(t.extents[i].first, t.base.Index+1), t.endOf(i))
	}
	return total
}

// share estimates the size of the entries [first, last] of extent i, assuming that its entries are of equal size.
func (t *track) share(i int, first, last uint64) int64 {
	all := t.endOf(i) - t.extents[i].first + 1
	return int64(float64(t.extents[i].bytes) * float64(last+1-first) / float64(all))
}

// endOf is the index of the last entry of an extent.
func (t *track) endOf(i int) uint64 {
	if i+1 < len(t.extents) {
		return t.extents[i+1].first - 1
	}
	return t.last
}

// lastIn returns the index of the replica's last entry in the oldest needed file, or 0 if that file holds only the
// replica's hard state.
func (t *track) lastIn(oldest uint64) uint64 {
	last := uint64(0)
	for i := 0; i < len(t.extents) && t.extents[i].file == oldest; i++ {
		last = t.endOf(i)
	}
	return last
}

// oldest returns the number of the oldest file that the replica still needs.
func (t *track) oldest() uint64 {
	if len(t.extents) == 0 {
		return t.hardFile
	}
	return min(t.hardFile, t.extents[0].file)
}
