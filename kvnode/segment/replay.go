package segment

import (
	"bytes"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// replay rebuilds Raft logs from the records in one worker's files. It may start at any file whose predecessors are
// obsolete.
type replay struct {
	replicas map[ident.PeerID]*replica

	before Mark // the end of the previous file; zero while the first file is replayed
	first  bool // the next record is the first of its file
}

// replica is the replayed state of one replica.
type replica struct {
	kept raftlog.Persisted
	// exact is true if a replayed record has replaced or reset the whole log, and so has fixed the log's start
	// (r.kept.Base). While exact is false, the start is only inferred from the records so far. A later record may
	// still begin at a lower index.
	exact bool
	hard  bool // a hard state was found
	// An image is a copy of a replica's whole log, written as several records. This field collects them during the
	// replay. The image replaces the log in r.kept only when its last record (imageEnd) has been read.
	image *raftlog.Persisted
}

func newReplay() *replay { return &replay{replicas: map[ident.PeerID]*replica{}} }

// open starts the replay of the next segment file. "before" holds the number and length of the previous file.
func (r *replay) open(before Mark) { r.before, r.first = before, true }

func (r *replay) visit(rec *record) error {
	first := r.first
	r.first = false
	if rec.kind == seal {
		return r.seal(rec, first)
	}
	if first && r.before.Number > 0 {
		return damaged("it should say how the file before it was left")
	}
	return r.apply(rec)
}

// seal replays a file's first record, which states the final length of the previous file. It fails if the previous
// file had a different length.
func (r *replay) seal(rec *record, first bool) error {
	switch {
	case !first:
		return damaged("a seal stands only at the beginning of a file")
	// If the replay began with this file, the previous file was not read, so its length cannot be checked.
	case r.before.Number == 0:
		return nil
	case r.before != Mark{rec.sealed, rec.sealedLength}:
		return damaged("the file before it has %d bytes of records, and was left with %d", r.before.Length, rec.sealedLength)
	}
	return nil
}

// torn reports whether a segment file lies beyond the point where a power failure cut the log off. Such a file must
// be ignored. Call torn only for a file whose header shows no synced records.
//
// A file's first record states the length of the previous file. The result is true if that record is corrupt, or if
// the stated length does not match.
func (r *replay) torn(data []byte, sum uint32) bool {
	payload, err := next(data, sum)
	if err != nil {
		return len(data) > 0
	}
	var rec record
	return rec.decode(payload) == nil && rec.kind == seal && r.before.Number > 0 &&
		r.before != Mark{rec.sealed, rec.sealedLength}
}

func (r *replay) apply(rec *record) error {
	rep := r.replicas[rec.peer]
	if rep == nil {
		rep = &replica{}
		rep.kept.Peer = rec.peer
		r.replicas[rec.peer] = rep
		if err := rep.begin(rec); err != nil {
			return err
		}
	}
	if rec.kind < imageBegin && rep.image != nil {
		return damaged("%v has a record within its image", rec.peer)
	}
	if rec.kind == forgetRecord {
		delete(r.replicas, rec.peer)
		return nil
	}
	return rep.apply(rec)
}

// begin handles the first record found for a replica. If that record is an append, it must carry a log position
// (index and term). The recovered log starts right after that position.
func (r *replica) begin(rec *record) error {
	if rec.kind != appendRecord {
		return nil
	}
	if rec.flags&positioned == 0 {
		return damaged("the first record of %v does not say where its log stands", rec.peer)
	}
	r.identify(rec)
	r.kept.Base = rec.position
	return nil
}

func (r *replica) apply(rec *record) error {
	switch rec.kind {
	case appendRecord:
		return r.append(rec)
	case resetRecord:
		return r.reset(rec)
	case imageBegin:
		return r.beginImage(rec)
	case imageEntries:
		return r.growImage(rec)
	default:
		return r.endImage(rec)
	}
}

func (r *replica) identify(rec *record) {
	r.kept.Shard, r.kept.Generation = rec.shard, rec.generation
}

func (r *replica) append(rec *record) error {
	if rec.shard != r.kept.Shard || rec.generation != r.kept.Generation {
		return damaged("%v is of shard %v generation %d, and was of shard %v generation %d",
			rec.peer, rec.shard, rec.generation, r.kept.Shard, r.kept.Generation)
	}
	if err := r.checkPosition(rec); err != nil {
		return err
	}
	if rec.flags&hard != 0 {
		r.kept.HardState, r.hard = rec.hard, true
	}
	return splice(&r.kept, rec)
}

// checkPosition verifies that the index and term in a record, if it has them, match the entries replayed so far.
func (r *replica) checkPosition(rec *record) error {
	if rec.flags&positioned == 0 {
		return nil
	}
	p := rec.position
	switch {
	case len(rec.entries) == 0 && p != r.kept.Last():
		return damaged("%v states that its log ends at %v, and it ends at %v", rec.peer, p, r.kept.Last())
	case len(rec.entries) > 0 && p.Index+1 != rec.entries[0].GetIndex():
		return damaged("%v states position %d before entry %d", rec.peer, p.Index, rec.entries[0].GetIndex())
	case p.Index < r.kept.Base.Index && !r.exact:
		// This record begins at a lower index than all entries replayed so far, so it overwrites them. Drop those
		// entries, and let the log begin at the record's position.
		r.kept.Base, r.kept.Entries = p, nil
		return nil
	}
	if term, ok := termAt(&r.kept, p.Index); !ok || term != p.Term {
		return damaged("%v states position %d of term %d, which its log does not have", rec.peer, p.Index, p.Term)
	}
	return nil
}

func (r *replica) reset(rec *record) error {
	if rec.flags&positioned == 0 {
		return damaged("%v is reset to no position", rec.peer)
	}
	r.identify(rec)
	r.exact = true
	r.kept.Base, r.kept.Entries = rec.position, nil
	if rec.flags&hard != 0 {
		r.kept.HardState, r.hard = rec.hard, true
	}
	return splice(&r.kept, rec)
}

// beginImage starts reading an image. An earlier image that is unfinished is discarded.
func (r *replica) beginImage(rec *record) error {
	if rec.flags != positioned|hard || len(rec.entries) > 0 {
		return damaged("the image of %v begins without its position and hard state", rec.peer)
	}
	r.image = &raftlog.Persisted{
		Shard: rec.shard, Generation: rec.generation, Peer: rec.peer,
		Base: rec.position, HardState: rec.hard,
	}
	return nil
}

func (r *replica) growImage(rec *record) error {
	if r.image == nil || rec.flags != 0 || len(rec.entries) == 0 || rec.entries[0].GetIndex() != r.image.Last().Index+1 {
		return damaged("%v has a piece of an image that does not fit", rec.peer)
	}
	return splice(r.image, rec)
}

func (r *replica) endImage(rec *record) error {
	if r.image == nil || rec.flags != positioned || len(rec.entries) > 0 || rec.position != r.image.Last() {
		return damaged("%v has the end of an image that does not fit", rec.peer)
	}
	r.kept, r.image = *r.image, nil
	r.exact, r.hard = true, true
	return nil
}

// splice appends a record's entries to a recovered log. It first drops any existing entries at or after the index of
// the first new entry.
func splice(k *raftlog.Persisted, rec *record) error {
	if len(rec.entries) == 0 {
		return nil
	}
	first := rec.entries[0].GetIndex()
	if first <= k.Base.Index || first > k.Last().Index+1 {
		return damaged("%v appends %d to a log that has (%d, %d]", rec.peer, first, k.Base.Index, k.Last().Index)
	}
	k.Entries = k.Entries[:first-k.Base.Index-1]
	for _, e := range rec.entries {
		e.Data = bytes.Clone(e.Data) // the data points into a read buffer that is reused; e is not shared yet
		k.Entries = append(k.Entries, e)
	}
	return nil
}

// termAt returns the term at an index of the recovered log. It also accepts k.Base.Index, the index just before the
// first entry.
func termAt(k *raftlog.Persisted, index uint64) (uint64, bool) {
	if index == k.Base.Index {
		return k.Base.Term, true
	}
	if index < k.Base.Index || index > k.Last().Index {
		return 0, false
	}
	return k.Entries[index-k.Base.Index-1].GetTerm(), true
}

// checkComplete verifies that the hard state exists and is consistent with the log.
func (r *replica) checkComplete() error {
	last := r.kept.Last()
	switch {
	case !r.hard:
		return damaged("its hard state was not found")
	case r.kept.HardState.Commit > last.Index:
		return damaged("its log ends at %d, before its commit index %d", last.Index, r.kept.HardState.Commit)
	case len(r.kept.Entries) > 0 && r.kept.HardState.Term < last.Term:
		return damaged("its log ends in term %d, after its hard state's term %d", last.Term, r.kept.HardState.Term)
	}
	return nil
}
