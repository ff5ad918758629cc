package segment

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// track describes which segment files hold one replica's log. It reflects only the writes that have succeeded.
type track struct {
	live bool // true after the first successful write for this replica

	base raftlog.Position // entries up to this position are no longer needed
	last uint64           // the index of the last entry, or base.Index if the log is empty
	// extents divides the log into ranges of entries, in index order. All entries of one range are in the same file
	// and have the same term. The first range may include entries that are no longer needed.
	extents  []extent
	hardFile uint64 // the number of the file with the newest hard state
	heldFile uint64 // the number of the oldest file that the replica needs, or 0 before its first write

	// These fields decide whether a new record must state the index and term of the entry before it. A record may
	// omit them if a replay of the same file already knows them.
	//
	// knownIn is the number of the file with the replica's latest record. A replay of that file knows the replica's
	// log from the index "known" onwards.
	knownIn, known uint64
	// turnKnown is the value that t.known will get if the write in progress succeeds. The current file will then hold
	// all of the replica's entries after this index. turnKnown is valid only while t.turn equals Writer.turn, which
	// counts the writes.
	turn, turnKnown uint64
}

// extent is a range of consecutive Raft log entries of one replica. They all have the same term, and are in the same
// segment file.
type extent struct {
	first, term, file uint64
	bytes             int64
}

// entryBytes is roughly how many bytes a Raft entry takes in a segment file, in addition to its data.
const entryBytes = 8

// positionFor returns the log position to write into the record for f. This is the index and term of the entry that
// precedes f's entries. "stated" is false if the record needs no position, because earlier records in the same file
// imply it.
func (t *track) positionFor(f *raftlog.Frame, turn, file uint64) (p raftlog.Position, stated bool) {
	known, ok := t.known, t.knownIn == file
	if t.turn == turn {
		known, ok = t.turnKnown, true
	}
	index := t.last
	if len(f.Entries) > 0 {
		index = f.Entries[0].GetIndex() - 1
	}
	if ok && (len(f.Entries) == 0 || index >= known) {
		t.learn(turn, known)
		return p, false
	}
	t.learn(turn, index)
	return raftlog.Position{Index: index, Term: t.termAt(index)}, true
}

// learn notes that the current segment file will hold all of the replica's entries after the given index. Later
// records in that file then need not state the index and term of their preceding entry. If this turn's write fails,
// the note is ignored.
func (t *track) learn(turn, index uint64) { t.turn, t.turnKnown = turn, index }

// termAt returns the Raft term at an index of the replica's log. The index may also be t.base.Index, which is just
// before the first entry.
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

// published records that the log change f has been written to the file with the given number.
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

func (t *track) append(entries []*raftpb.Entry, file uint64) {
	if len(entries) == 0 {
		return
	}
	first := entries[0].GetIndex()
	invariant.True(first > t.base.Index && first <= t.last+1, "segment: entries were appended that do not follow the log")
	t.cut(first)
	for i := range entries {
		e := entries[i]
		n := len(t.extents)
		if n == 0 || t.extents[n-1].term != e.GetTerm() || t.extents[n-1].file != file {
			t.extents = append(t.extents, extent{first: e.GetIndex(), term: e.GetTerm(), file: file})
			n++
		}
		t.extents[n-1].bytes += int64(len(e.Data)) + entryBytes
	}
	t.last = entries[len(entries)-1].GetIndex()
}

// cut forgets the log entry with the index "first" and all later entries.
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

// trim drops the leading ranges of entries (t.extents) that are no longer needed, because the log has been compacted
// past their end.
func (t *track) trim() {
	n := 0
	for n < len(t.extents) && t.endOf(n) <= t.base.Index {
		n++
	}
	if n > 0 {
		t.extents = append(t.extents[:0], t.extents[n:]...)
	}
}

// bytes estimates how many bytes it would take to write the replica's whole log again.
func (t *track) bytes() int64 {
	total := int64(0)
	for i := range t.extents {
		total += t.share(i, max(t.extents[i].first, t.base.Index+1), t.endOf(i))
	}
	return total
}

// share estimates the bytes of the entries with the indexes [first, last], which are part of the range t.extents[i].
// It assumes that all entries of that range have the same size.
func (t *track) share(i int, first, last uint64) int64 {
	all := t.endOf(i) - t.extents[i].first + 1
	return int64(float64(t.extents[i].bytes) * float64(last+1-first) / float64(all))
}

// endOf returns the index of the last entry in the range t.extents[i].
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
