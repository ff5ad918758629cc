package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
)

const (
	// AncestryFormat is the first byte of an encoded Ancestry. These uvarints follow: recoveries, base, forgotten, the
	// number of writers, the three fields of each, and standbySwitches unless that is zero. Format 2 is written after
	// a cold start, and has coldStart before those.
	AncestryFormat = 2
	// maxWriters bounds an Ancestry. A store that leads again adds no writer, unless it has restarted.
	maxWriters = 64
)

// Ancestry tells the positions of a shard's own history from those of another (F28).
//
// A shard that returns to an old copy goes on from an earlier version, and passes the later ones again with other
// writes. Versions, terms and generations then repeat, but the history IDs of the leaders' stores do not. So a position
// names the newest writer, and the shard remembers how far each writer has taken it.
//
// An Ancestry is immutable. It is nil below past.Ancestry, and all methods accept that.
type Ancestry struct {
	// writers is never empty. The last one is the newest, and its last version is that of the shard.
	writers []writer
	// forgotten is the last version of the newest writer that was dropped for room, or zero.
	forgotten uint64
	// base is that of the shard's versionCounter after the last entry. If the next entry finds another, the shard was
	// recovered in between.
	base       uint64
	recoveries uint64
	// standbySwitches counts how often the shard has become a standby's, or has ceased to be one.
	standbySwitches uint64
	// coldStart is the version to which the last cold start has taken the shard, or zero.
	coldStart uint64
}

// writer is one run of a store that has led one generation of the shard.
type writer struct {
	generation, historyID uint32
	lastVersion           uint64
}

// Kinship says whether a position belongs to a shard's history.
type Kinship int

const (
	// Own means that nothing speaks against the position. It may still be above the shard's version.
	Own Kinship = iota
	// Foreign means that the position follows writes that this shard has never had.
	Foreign
	// Forgotten means that the position is too old to tell.
	Forgotten
)

// Position returns the position of a version that the shard has reached, for a replica of the given generation. It has
// no history ID until a leader's entry of that generation is applied.
func (a *Ancestry) Position(generation uint32, version uint64) *kvpb.FeedPosition {
	p := &kvpb.FeedPosition{Generation: generation, Version: version}
	if a != nil && a.newest().generation == generation {
		p.HistoryId = a.newest().historyID
	}
	return p
}

// Kinship judges a position. One without a history ID is judged by the end of its generation, if that is known.
func (a *Ancestry) Kinship(p *kvpb.FeedPosition) Kinship {
	if a == nil {
		a = &Ancestry{}
	}
	for i, w := range slices.Backward(a.writers) {
		switch {
		case w.generation != p.Generation, p.HistoryId != 0 && w.historyID != p.HistoryId:
		case i == len(a.writers)-1, p.Version <= w.lastVersion:
			return Own
		default:
			return Foreign
		}
	}
	switch {
	case p.HistoryId == 0:
		return Own
	case p.Version <= a.forgotten:
		return Forgotten
	}
	return Foreign
}

func (a *Ancestry) newest() writer { return a.writers[len(a.writers)-1] }

// in returns the ancestry as readers must see it. A recovery raises the version before any entry can end the newest
// writer, which would then seem to have written the versions that were skipped.
func (a *Ancestry) in(s *State) *Ancestry {
	if a == nil || a.newest().generation == s.Generation {
		return a
	}
	return new(a.succeededBy(writer{generation: s.Generation}, a.base+s.Sequence))
}

// Lacks reports whether a position follows writes that a recording shard has not applied.
func (h *History) Lacks(p *kvpb.FeedPosition) bool {
	return p.Version > h.Version || h.Ancestry.Kinship(p) == Foreign
}

// Recoveries counts the shard's recoveries since it has reached past.Ancestry, with those of its parents. Neither a
// split nor a raise of the versions changes the count.
//
// A recovery adds the generations that have passed since the last entry. So the count also rises above that of any
// generation whose entries the recovery has lost, which an etcd's jump relies on.
func (m *Machine) Recoveries() uint64 {
	return m.feed.Ancestry.recoveriesAt(m.state.Generation, m.state.counter())
}

// recoveriesAt returns the count for an entry of the given generation that finds the versions at "before".
func (a *Ancestry) recoveriesAt(generation uint32, before versionCounter) uint64 {
	switch {
	case a == nil:
		return 0
	case before.base == a.base:
		return a.recoveries
	}
	return a.recoveries + uint64(generation-a.newest().generation)
}

// noteStandbySwitch makes the stamps of the shard's etcds wrong (E3). It leaves the recoveries alone, because a standby takes
// a change of those for a loss of its keys.
func (m *Machine) noteStandbySwitch() {
	if a := m.feed.Ancestry; a != nil {
		next := *a
		next.standbySwitches++
		m.feed.Ancestry, m.feed.ancestryChanged = &next, true
	}
}

func (m *Machine) standbySwitches() uint64 {
	if a := m.feed.Ancestry; a != nil {
		return a.standbySwitches
	}
	return 0
}

// noteColdStart makes the shard's etcds skip at their next command (E10).
func (m *Machine) noteColdStart() {
	next := *m.feed.Ancestry
	next.coldStart = m.state.Version()
	m.feed.Ancestry, m.feed.ancestryChanged = &next, true
}

func (m *Machine) lastColdStart() uint64 {
	if a := m.feed.Ancestry; a != nil {
		return a.coldStart
	}
	return 0
}

// extendAncestry notes the entry that has just been applied, which found the versions at "before". A leader becomes a
// writer only when it changes the version or begins a generation, so elections leave the position of an idle shard alone.
// The entry that has raised the level has no history ID, and the next one takes its place.
func (m *Machine) extendAncestry(historyID uint32, before versionCounter) {
	if m.state.Level < past.Ancestry {
		return
	}
	old, now := m.feed.Ancestry, m.state.counter()
	w := writer{generation: m.state.Generation, historyID: historyID}
	var next Ancestry
	switch {
	case old == nil:
		next.writers = []writer{w}
	case old.newest().generation != w.generation, old.newest() != w && (now != before || old.newest().historyID == 0):
		next = old.succeededBy(w, old.base+before.sequence)
		next.recoveries = old.recoveriesAt(w.generation, before)
	case old.base != now.base:
		next = *old
	default:
		return
	}
	next.base = now.base
	m.feed.Ancestry, m.feed.ancestryChanged = new(next), true
}

// succeededBy returns a copy in which the newest writer ends at the given version, and w follows it.
func (a *Ancestry) succeededBy(w writer, lastVersion uint64) Ancestry {
	next := *a
	next.writers = slices.Clone(a.writers)
	next.writers[len(next.writers)-1].lastVersion = lastVersion
	next.writers = slices.DeleteFunc(next.writers, func(o writer) bool { return o.generation == w.generation && o.historyID == w.historyID })
	if len(next.writers) == maxWriters {
		next.forgotten, next.writers = next.writers[0].lastVersion, next.writers[1:]
	}
	next.writers = append(next.writers, w)
	return next
}

func (m *Machine) flushAncestry(b engine.Batch) {
	if f := &m.feed; f.ancestryChanged {
		f.ancestryChanged, f.unpublished = false, true
		b.Put(m.view.Space(), keys.Ancestry, f.Ancestry.encode())
	}
}

// inheritAncestry makes every position of this shard a position of its child (S21).
func (m *Machine) inheritAncestry(b engine.Batch, child engine.Space) {
	if a := m.feed.Ancestry; a != nil {
		b.Put(child, keys.Ancestry, a.encode())
	}
}

func (a *Ancestry) encode() []byte {
	fields := []uint64{a.recoveries, a.base, a.forgotten, uint64(len(a.writers))}
	for _, w := range a.writers {
		fields = append(fields, uint64(w.generation), uint64(w.historyID), w.lastVersion)
	}
	if a.standbySwitches > 0 {
		fields = append(fields, a.standbySwitches)
	}
	b := []byte{1}
	if a.coldStart != 0 {
		b = binary.AppendUvarint([]byte{AncestryFormat}, a.coldStart)
	}
	for _, v := range fields {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

func readAncestry(view getter) (*Ancestry, error) {
	b, ok, err := view.Get(keys.Ancestry)
	if err != nil || !ok {
		return nil, err
	}
	if err := keys.CheckFormat(b, AncestryFormat); err != nil {
		return nil, fmt.Errorf("ancestry: %w", err)
	}
	r := parser{rest: b[1:]}
	a := &Ancestry{}
	if b[0] > 1 {
		a.coldStart = r.uvarint()
	}
	a.recoveries, a.base, a.forgotten = r.uvarint(), r.uvarint(), r.uvarint()
	for n := r.uvarint(); n > 0 && !r.short; n-- {
		a.writers = append(a.writers, writer{uint32(r.uvarint()), uint32(r.uvarint()), r.uvarint()})
	}
	if len(r.rest) > 0 {
		a.standbySwitches = r.uvarint()
	}
	if r.short || len(a.writers) == 0 {
		return nil, errors.New("ancestry: it ends early")
	}
	return a, nil
}
