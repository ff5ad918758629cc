package sim

import (
	"cmp"
	"strconv"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/command"
)

// Witness knows the one history of each shard, as the first replica to apply it
// told, and holds everybody else to it.
//
// Given that order, linearizability is cheap to check and complete: every
// answer shows a state of its key; a state is in the history when it is shown,
// no older than any that was shown before the operation began, and what is
// acknowledged is there once. Keys are checked apart, which loses nothing:
// linearizability is local.
type Witness struct {
	world      *World
	histories  map[ident.ShardID][]*history // generation g at g-1
	operations []*operation                 // number n at n-1
	// versionBases are those that any replica of a shard has had.
	versionBases map[ident.ShardID]map[uint64]bool
}

// history is all that ever happened to a shard, as one of its generations knows
// it: the history before its base, and what came then.
type history struct {
	effects []effect          // sequence s at s-1
	marks   map[uint64]mark   // by index, where some batch ended
	entries map[entryID]entry // all that was sent
	leaders map[uint64]ident.PeerID
	rounds  map[string]uint64 // the term of each read round's context
	// proposals are the ids of all that were in an entry.
	proposals map[proposalID]bool
	keys      map[string]*keyHistory
	// versionBase is that of the generation, nil until a replica has begun it.
	versionBase *uint64
}

// mark is the state behind an applied index.
type mark struct {
	term, sequence, time uint64
	level                level.Level
}

type (
	entryID struct{ index, term uint64 }
	entry   struct{ data, before uint64 } // hash, and the term of the entry before

	proposalID struct {
		proposer ident.PeerID
		number   uint64
	}
)

// keyHistory lists the sequences that changed a key.
type keyHistory struct {
	changes []uint64
	// shown is the newest state that any finished operation has shown.
	shown uint64
	// lapsed is the newest record that any of them has shown to have expired.
	lapsed uint64
	// removes counts deletes that nobody has claimed yet.
	removes int
}

func newWitness(w *World) *Witness {
	return &Witness{world: w, histories: map[ident.ShardID][]*history{}, versionBases: map[ident.ShardID]map[uint64]bool{}}
}

// history is that of the newest generation.
func (x *Witness) history(id ident.ShardID) *history {
	if len(x.histories[id]) == 0 {
		x.histories[id] = []*history{{
			marks: map[uint64]mark{}, entries: map[entryID]entry{},
			leaders: map[uint64]ident.PeerID{}, rounds: map[string]uint64{}, proposals: map[proposalID]bool{}, keys: map[string]*keyHistory{},
		}}
	}
	all := x.histories[id]
	return all[len(all)-1]
}

// historyIn is that of a generation, which must have been promised.
func (x *Witness) historyIn(id ident.ShardID, generation uint32) *history {
	newest := x.history(id)
	if all := x.histories[id]; generation > 0 && int(generation) <= len(all) {
		return all[generation-1]
	}
	x.world.fail("shard %v: somebody is in generation %d, which was never formed", id, generation)
	return newest
}

func (h *history) key(k string) *keyHistory {
	kh := h.keys[k]
	if kh == nil {
		kh = &keyHistory{}
		h.keys[k] = kh
	}
	return kh
}

// at returns the effect of a sequence, nil if there is none yet.
func (h *history) at(sequence uint64) *effect {
	if sequence == 0 || sequence > uint64(len(h.effects)) {
		return nil
	}
	return &h.effects[sequence-1]
}

// sent looks at a message: who leads, and what stands where in the log.
func (x *Witness) sent(e *transport.Envelope) {
	m := &e.Message
	if m.Type != raftpb.MsgApp && m.Type != raftpb.MsgHeartbeat {
		return
	}
	h := x.history(e.Shard)
	if other, ok := h.leaders[m.Term]; ok && other != e.From {
		x.world.fail("two leaders of shard %v in term %d: %v and %v", e.Shard, m.Term, other, e.From)
	}
	h.leaders[m.Term] = e.From
	if len(m.Context) > 0 {
		if term, ok := h.rounds[string(m.Context)]; ok && term != m.Term {
			x.world.fail("shard %v: the context %x of a read round is used in terms %d and %d", e.Shard, m.Context, term, m.Term)
		}
		h.rounds[string(m.Context)] = m.Term
	}
	before := m.LogTerm
	for i := range m.Entries {
		sent := &m.Entries[i]
		id, is := entryID{sent.Index, sent.Term}, entry{hashBytes(sent.Data), before}
		known, ok := h.entries[id]
		switch {
		case !ok:
			h.entries[id] = is
			x.names(h, sent)
		case known != is:
			x.world.fail("shard %v has two entries %d of term %d", e.Shard, sent.Index, sent.Term)
		}
		before = sent.Term
	}
}

// names checks that no other entry has the ids of the proposals in this one.
func (x *Witness) names(h *history, sent *raftpb.Entry) {
	if len(sent.Data) == 0 || sent.Type != raftpb.EntryNormal {
		return
	}
	header, commands, err := command.Decode(sent.Data)
	if err != nil {
		x.world.fail("entry %d of term %d: %v", sent.Index, sent.Term, err)
		return
	}
	x.world.checkEntry(header, commands)
	for i := range header.Count {
		id := proposalID{header.Proposer, header.First + uint64(i)}
		if h.proposals[id] {
			x.world.fail("entry %d of term %d: proposal %d of %v has been in another entry", sent.Index, sent.Term, id.number, id.proposer)
		}
		h.proposals[id] = true
	}
}

// committed takes in what a batch did to a space of a store.
func (x *Witness) committed(n *node, t *touched) {
	state, conf, err := n.load(t.space)
	if err != nil {
		x.world.fail("store %v: what it wrote cannot be read: %v", n.id, err)
		return
	}
	p := n.places[uint32(t.space)]
	if p == nil {
		p = &place{shard: n.shardIn(t.space)}
		n.places[uint32(t.space)] = p
	}
	if p.sequence+uint64(len(t.effects)) != state.Sequence {
		x.world.fail("store %v, shard %v: %d effects lead from sequence %d to %d", n.id, p.shard, len(t.effects), p.sequence, state.Sequence)
		return
	}
	for i := range t.effects {
		p.sequence++
		x.applies(n, p, &t.effects[i], state)
	}
	p.index, p.generation = state.Applied.Index, state.Generation
	x.world.mark('A', uint64(n.id), uint64(p.shard), p.index, p.sequence)
	x.world.say("store %v applies shard %v up to %d of term %d, sequence %d", n.id, p.shard, p.index, state.Applied.Term, p.sequence)
	x.stands(n, p.shard, state)
	x.world.belongs.applied(n, p, conf, state.Applied.Index)
}

// stands checks that all replicas pass an index in the same state.
func (x *Witness) stands(n *node, id ident.ShardID, s shard.State) {
	h := x.historyIn(id, s.Generation)
	x.world.checkLevel("a stored state", s.Level)
	if x.versionBases[id] == nil {
		x.versionBases[id] = map[uint64]bool{}
	}
	x.versionBases[id][s.VersionBase] = true
	if s.Applied.Index > 0 {
		if h.versionBase = cmp.Or(h.versionBase, &s.VersionBase); *h.versionBase != s.VersionBase {
			x.world.fail("shard %v: store %v counts versions from %d, another from %d", id, n.id, s.VersionBase, *h.versionBase)
		}
	}
	is := mark{s.Applied.Term, s.Sequence, s.Time, s.Level}
	if was, ok := h.marks[s.Applied.Index]; ok && was != is {
		x.world.fail("shard %v parts at index %d: store %v stands at %+v, another stood at %+v", id, s.Applied.Index, n.id, is, was)
	}
	h.marks[s.Applied.Index] = is
}

// applies checks an effect against the history, or makes history.
func (x *Witness) applies(n *node, p *place, e *effect, at shard.State) {
	h := x.historyIn(p.shard, at.Generation)
	if !e.deleted {
		r, err := shard.ParseRecord([]byte(e.value))
		if err != nil || x.sequence(p.shard, r.Version) != p.sequence {
			x.world.fail("store %v, shard %v: the record at sequence %d has version %x: %v", n.id, p.shard, p.sequence, r.Version, err)
			return
		}
		e.value, e.expiry = string(r.Value), r.Expiry
	}
	if was := h.at(p.sequence); was != nil {
		if was.key != e.key || was.value != e.value || was.deleted != e.deleted {
			x.world.fail("shard %v parts at sequence %d: store %v applies %v, another applied %v", p.shard, p.sequence, n.id, e, was)
		}
		return
	}
	if p.sequence != uint64(len(h.effects))+1 {
		x.world.fail("shard %v: store %v applies sequence %d, and the history ends at %d: what was applied is lost", p.shard, n.id, p.sequence, len(h.effects))
		return
	}
	x.attribute(h, p, e, at.Time)
	h.effects = append(h.effects, *e)
	k := h.key(e.key)
	k.changes = append(k.changes, p.sequence)
}

// attribute finds whose effect it is, and that it may have it.
func (x *Witness) attribute(h *history, p *place, e *effect, time uint64) {
	k := h.key(e.key)
	if e.deleted {
		if e.reaped = h.mayReap(k, time); !e.reaped {
			k.removes++
		}
		return
	}
	number := putNumber(e.value)
	if e.value != "" && e.value[0] != 'v' {
		number = int(integer(e.value) - integer(h.value(k)))
	}
	if number < 1 || number > len(x.operations) {
		x.world.fail("shard %v, sequence %d: nobody wrote %q under %q", p.shard, p.sequence, e.value, e.key)
		return
	}
	o := x.operations[number-1]
	switch {
	case o.shard != p.shard || o.key != e.key:
		x.world.fail("shard %v, sequence %d: %v took effect on key %q", p.shard, p.sequence, o, e.key)
	case h != x.history(p.shard):
		return // a generation that the shard went on without: nobody is shown this, and it may have its effect in the newest
	case o.effect != 0:
		x.world.fail("%v took effect twice, at sequences %d and %d", o, o.effect, p.sequence)
	case o.fate == refused:
		x.world.fail("%v was refused and took effect", o)
	case o.guard != nil && h.value(k) != o.expect && (o.expect != "" || !h.mayReap(k, time)):
		x.world.fail("%v took effect on %q, and its condition demands %q", o, h.value(k), o.expect)
	}
	o.effect, e.operation = p.sequence, o
}

// value is the newest one of a key, "" if it has none.
func (h *history) value(k *keyHistory) string {
	if len(k.changes) == 0 {
		return ""
	}
	return h.at(k.changes[len(k.changes)-1]).value
}

func integer(s string) int64 {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return 0
	}
	return n
}
