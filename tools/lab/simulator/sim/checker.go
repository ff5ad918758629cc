package sim

import (
	"strconv"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
)

// Checker records each shard's history of writes, taking each write from the first replica that applies it. It
// compares all other replicas and all responses with that history.
//
// With the order of writes known, a complete linearizability check is cheap. Every response must show a state that is
// already in the history. That state must be no older than any state observed before the operation began. Every
// acknowledged write must appear exactly once. Each key is checked separately, because a history is linearizable if
// it is so for each key.
type Checker struct {
	world *World
	// histories has one history of writes for each generation of a shard. Generation g is at index g-1.
	histories  map[ident.ShardID][]*history
	operations []*operation // operation number n is at index n-1
	// A write's version is its sequence number in the shard plus an offset, fsm.State.VersionBase. versionBases holds
	// all offsets that each shard's replicas have used, each with the lowest sequence number that may have it.
	versionBases map[ident.ShardID]map[uint64]uint64
	// transfers is set if the simulated clients also send transactions.
	transfers    bool
	splitLineage splitLineage
	// settledResponses counts the responses that needed the syncs of a majority.
	settledResponses int
}

// history records a simulated shard's writes and Raft events in one generation. It includes the writes inherited from
// earlier generations.
type history struct {
	effects []effect // the applied writes, in order; the write with sequence number s is at index s-1
	// Replicas with the same applied index must have the same state. To check that, "marks" holds a summary of the
	// state by applied index. A summary is taken whenever a replica has applied a batch of log entries.
	marks   map[uint64]mark
	entries map[entryID]entry // every log entry that was sent
	leaders map[uint64]ident.PeerID
	// proposals holds the proposal IDs in all log entries that leaders have sent, to check that no ID is used twice.
	proposals map[proposalID]bool
	keys      map[string]*keyHistory
	// versions has the shard's version by applied index. Unlike a mark, it changes with the generation.
	versions map[uint64]uint64
	// recoveries counts those of the shard and its ancestors, up to this generation.
	recoveries int

	applied    map[uint64]appliedEntry // by index
	newestTerm uint64                  // the newest term in which a leader has acted
	settling   settling
}

// mark summarizes a replica's state at one applied index. All replicas must have the same mark at that index.
type mark struct {
	term, sequence, time uint64
	level                level.Level
	stage                command.MajoritySync
}

type (
	entryID struct{ index, term uint64 }
	entry   struct{ data, before uint64 } // the hash of an entry's data, and the previous entry's term

	proposalID struct {
		proposer ident.PeerID
		number   uint64
	}
)

// keyHistory lists the sequence numbers of the writes that changed a key.
type keyHistory struct {
	changes []uint64
	// "shown" is the sequence number of the newest write to this key that a client has seen in a response. Operations
	// that begin later must not see an older state.
	shown uint64
	// "expired" is the sequence number of the newest write whose value a client has seen expire. No later read may
	// return that value.
	expired uint64
	// Every deletion that is not due to expiry must come from a client's request. "removes" counts this key's
	// deletions that have not been matched with a request yet.
	removes int
}

func newChecker(w *World) *Checker {
	return &Checker{
		world: w, histories: map[ident.ShardID][]*history{}, versionBases: map[ident.ShardID]map[uint64]uint64{},
		splitLineage: splitLineage{origins: map[ident.ShardID]*origin{}, children: map[ident.ShardID][]ident.ShardID{}},
	}
}

func newHistory() *history {
	return &history{
		marks: map[uint64]mark{}, versions: map[uint64]uint64{}, entries: map[entryID]entry{}, applied: map[uint64]appliedEntry{},
		leaders: map[uint64]ident.PeerID{}, proposals: map[proposalID]bool{}, keys: map[string]*keyHistory{},
	}
}

// history returns the history of the newest generation.
func (x *Checker) history(id ident.ShardID) *history {
	if len(x.histories[id]) == 0 {
		x.histories[id] = []*history{newHistory()}
	}
	all := x.histories[id]
	return all[len(all)-1]
}

// historyIn returns the checker's record of a shard's writes in the given generation. It fails the run if the shard
// never had that generation.
func (x *Checker) historyIn(id ident.ShardID, generation uint32) *history {
	newest := x.history(id)
	if all := x.histories[id]; generation > 0 && int(generation) <= len(all) {
		return all[generation-1]
	}
	x.world.fail("shard %v: a replica is in generation %d, which was never formed", id, generation)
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

// changesOf returns the writes to a key, oldest first.
func (h *history) changesOf(key string) (all []*effect) {
	for _, sequence := range h.key(key).changes {
		all = append(all, h.at(sequence))
	}
	return all
}

// newest returns the last write to a key. For a key that was never written, it returns a deletion.
func (h *history) newest(key string) *effect {
	if changes := h.key(key).changes; len(changes) > 0 {
		return h.at(changes[len(changes)-1])
	}
	return &effect{deleted: true}
}

// at returns the write with the given sequence number, or nil if there is none yet.
func (h *history) at(sequence uint64) *effect {
	if sequence == 0 || sequence > uint64(len(h.effects)) {
		return nil
	}
	return &h.effects[sequence-1]
}

// checkMessage checks a sent Raft message against two rules:
//   - A term has at most one leader.
//   - Entries with the same index and term are equal.
func (x *Checker) checkMessage(e *transport.Envelope) {
	m := &e.Message
	if m.Type != raftpb.MsgApp && m.Type != raftpb.MsgHeartbeat {
		return
	}
	h := x.history(e.Shard)
	if other, ok := h.leaders[m.Term]; ok && other != e.From {
		x.world.fail("two leaders of shard %v in term %d: %v and %v", e.Shard, m.Term, other, e.From)
	}
	h.leaders[m.Term] = e.From
	x.checkKeepsApplied(e)
	before := m.LogTerm
	for i := range m.Entries {
		sent := m.Entries[i]
		id, is := entryID{sent.GetIndex(), sent.GetTerm()}, entry{hashBytes(sent.Data), before}
		known, ok := h.entries[id]
		switch {
		case !ok:
			h.entries[id] = is
			x.checkProposalIDs(h, sent)
		case known != is:
			x.world.fail("shard %v has two entries %d of term %d", e.Shard, sent.GetIndex(), sent.GetTerm())
		}
		before = sent.GetTerm()
	}
}

// checkProposalIDs checks that no other log entry has used the proposal IDs of the given entry.
func (x *Checker) checkProposalIDs(h *history, sent *raftpb.Entry) {
	if len(sent.Data) == 0 || sent.GetType() != raftpb.EntryNormal {
		return
	}
	header, commands, err := command.Decode(sent.Data)
	if err != nil {
		x.world.fail("entry %d of term %d: %v", sent.GetIndex(), sent.GetTerm(), err)
		return
	}
	x.world.checkEntry(header, commands)
	for i := range header.Count {
		id := proposalID{header.Proposer, header.First + uint64(i)}
		if h.proposals[id] {
			x.world.fail("entry %d of term %d: proposal %d of %v has been in another entry", sent.GetIndex(), sent.GetTerm(), id.number, id.proposer)
		}
		h.proposals[id] = true
	}
}

// The method "committed" is called when a simulated store has committed a batch to its engine. The argument t holds
// what the batch has changed in one replica. Those changes must match what the shard's other replicas have applied.
func (x *Checker) committed(n *node, t *touched) {
	if x.world.shape.splits && n.spaces[uint32(t.space)] == nil && n.startsWithCopy(t.space) {
		return // Skip a key space into which a split is still copying data. checkInstalled checks the finished copy.
	}
	state, conf, err := n.load(t.space)
	if err != nil {
		x.world.fail("store %v: what it wrote cannot be read: %v", n.id, err)
		return
	}
	p := n.spaces[uint32(t.space)]
	if p == nil {
		p = &progress{shard: n.shardIn(t.space)}
		n.track(uint32(t.space), p)
	}
	if x.world.collections != nil {
		n.addObserved(t, p.sequence, state.Sequence)
	}
	if p.sequence+uint64(len(t.effects)) != state.Sequence {
		x.world.fail("store %v, shard %v: %d effects lead from sequence %d to %d", n.id, p.shard, len(t.effects), p.sequence, state.Sequence)
		return
	}
	x.childApplied(p.shard, state.Applied.Index)
	x.noteVersionBases(p, t.effects, state)
	for i := range t.effects {
		p.sequence++
		x.checkEffect(n, p, &t.effects[i], state)
	}
	if x.transfers {
		x.checkTransferBatch(n, t)
	}
	p.index, p.generation, p.stage = state.Applied.Index, state.Generation, state.MajoritySync
	x.world.mark('A', uint64(n.id), uint64(p.shard), p.index, p.sequence)
	x.world.tracef("store %v applies shard %v up to %d of term %d, sequence %d", n.id, p.shard, p.index, state.Applied.Term, p.sequence)
	x.checkState(n, p.shard, state)
	if conf.End != nil {
		x.checkEnded(n, p.shard, state, conf.End)
	}
	x.world.membership.applied(n, p, conf, state.Applied.Index)
}

// checkState checks that all replicas have the same state at the same applied index.
func (x *Checker) checkState(n *node, id ident.ShardID, s fsm.State) {
	h := x.historyIn(id, s.Generation)
	x.world.checkState(s)
	x.checkVersion(n, id, h, s)
	x.noteApplied(n, id, h, s.Applied)
	x.noteStage(id, s)
	is := mark{s.Applied.Term, s.Sequence, s.Time, s.Level, s.MajoritySync}
	if was, ok := h.marks[s.Applied.Index]; ok && was != is {
		x.world.fail("shard %v diverges at index %d: store %v has %+v, another had %+v", id, s.Applied.Index, n.id, is, was)
	}
	h.marks[s.Applied.Index] = is
}

// checkEffect checks that all replicas of a shard apply the same write at the same sequence number. When the first
// replica applies a write, checkEffect records it. When the others do, it compares their writes with that record.
func (x *Checker) checkEffect(n *node, p *progress, e *effect, at fsm.State) {
	h := x.historyIn(p.shard, at.Generation)
	if !e.deleted {
		r, err := keys.ParseRecord([]byte(e.value))
		if err != nil || x.sequence(p.shard, r.Version) != p.sequence {
			x.world.fail("store %v, shard %v: the record at sequence %d has version %x: %v", n.id, p.shard, p.sequence, r.Version, err)
			return
		}
		e.value, e.expiry, e.version, e.typ = string(r.Value), r.Expiry, r.Version, r.Type
	}
	if was := h.at(p.sequence); was != nil {
		if was.key != e.key || was.value != e.value || was.deleted != e.deleted {
			x.world.fail("shard %v diverges at sequence %d: store %v applies %v, another applied %v", p.shard, p.sequence, n.id, e, was)
		}
		return
	}
	if p.sequence != uint64(len(h.effects))+1 {
		x.world.fail("shard %v: store %v applies sequence %d, and the history ends at %d: what was applied is lost", p.shard, n.id, p.sequence, len(h.effects))
		return
	}
	e.at = x.world.now
	switch {
	case isCollectionKey(e.key):
		x.world.collections.replay(h.newest(e.key), e)
	case isEtcdKey(e.key):
		x.world.etcd.checkWrite(h, p, e)
	// Skip the keys of the "bank" workload. They are checked at the end of the run.
	case !isBankKey(e.key):
		x.attribute(h, p, e, at.Time)
	}
	h.effects = append(h.effects, *e)
	k := h.key(e.key)
	k.changes = append(k.changes, p.sequence)
}

// attribute finds the client operation that caused an applied write, and checks that the write was allowed.
func (x *Checker) attribute(h *history, p *progress, e *effect, time uint64) {
	k := h.key(e.key)
	if e.deleted {
		if e.reaped = h.mayReap(k, time); !e.reaped {
			k.removes++
		}
		return
	}
	if x.attributeInTag(h, e) {
		return
	}
	number := putNumber(e.value)
	if e.value != "" && e.value[0] != 'v' {
		number = int(integer(e.value) - integer(h.value(k)))
	}
	if number < 1 || number > len(x.operations) {
		x.world.fail("shard %v, sequence %d: no client wrote %q under %q", p.shard, p.sequence, e.value, e.key)
		return
	}
	o := x.operations[number-1]
	switch {
	case o.shard != p.shard || o.key != e.key:
		x.world.fail("shard %v, sequence %d: %v took effect on key %q", p.shard, p.sequence, o, e.key)
	case h != x.history(p.shard):
		// This replica is still in an old generation, which a recovery has replaced. Its write is not part of the
		// current data. So do not mark the operation as applied: a retry may rightly apply it in the new generation.
		return
	case o.effect != 0:
		x.world.fail("%v took effect twice, at sequences %d and %d", o, o.effect, p.sequence)
	case o.outcome == refused:
		x.world.fail("%v was refused and took effect", o)
	case o.guard != nil && h.value(k) != o.expect && (o.expect != "" || !h.mayReap(k, time)):
		x.world.fail("%v took effect on %q, and its condition demands %q", o, h.value(k), o.expect)
	}
	o.effect, e.operation = p.sequence, o
}

// value returns the newest value of a key, or "" if it has none.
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
