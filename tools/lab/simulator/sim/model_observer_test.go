package sim

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// modelObserver turns what happens to targetShard into steps of the model. It reads the stores'
// engines, their messages and etcd, and never their reports, so the model checks those too.
type modelObserver struct {
	world *World
	trace *modelTrace
	// records are those that the model has been told of, the newest last.
	records []shardRecord
	stores  []observedStore
	// lackedRoom is set once a disk has had no room for a second copy of a shard. A replica may then drop its data while
	// it is still a member (R74), and the model has no step for that.
	lackedRoom bool
}

// observedStore is what the model has been told of a store.
type observedStore struct {
	generation      uint32
	applied, synced uint64
	// pending is the newest applied position. It becomes a step only when the order matters.
	pending     position
	sealed      uint32
	attempt     uint64
	powerLosses int
	powerLost   bool
}

func observe(w *World) *modelObserver {
	o := &modelObserver{
		world: w, trace: newModelTrace(len(w.nodes), w.shape.sync == store.SyncAlways),
		records: []shardRecord{{Shard: &metapb.Shard{}}}, stores: make([]observedStore, len(w.nodes)),
	}
	w.observer = o
	return o
}

func (o *modelObserver) sent(from *node, e *transport.Envelope) {
	m := &e.Message
	switch {
	case e.Shard != targetShard:
	case m.Type == raftpb.MsgVote, m.Type == raftpb.MsgVoteResp && !m.Reject:
		o.trace.add("VOTE", number(from.id-1), term(m.Term))
	case m.Type == raftpb.MsgApp, m.Type == raftpb.MsgHeartbeat:
		o.trace.lead(from.id, m.Term)
	}
}

// rebuilt takes the writes that were lost with etcd out of the trace. The model has no such loss,
// because no store has acted on them (R51). If one has, its step now lacks a cause and the replay fails.
func (o *modelObserver) rebuilt(from []shardRecord) {
	kept := from[targetShard-1].revision
	o.records = slices.DeleteFunc(o.records, func(r shardRecord) bool { return r.revision > kept })
	o.trace.forgetWritesAfter(kept)
}

func (o *modelObserver) afterEvent() {
	o.observeRecord(o.world.pd.records[targetShard-1])
	for _, n := range o.world.nodes {
		o.lackedRoom = o.lackedRoom || n.smallDisk.on
		if n.up() && !n.rowsInDoubt {
			o.observeStore(n)
		}
	}
}

func (o *modelObserver) newestRecord() shardRecord { return o.records[len(o.records)-1] }

func (o *modelObserver) observeRecord(now shardRecord) {
	was := o.newestRecord()
	if now.Shard == was.Shard || now.Generation == 0 {
		return
	}
	o.records = append(o.records, now)
	o.flushAll()
	o.trace.addWrite(now.revision, func() { o.addChange(was.Shard, now.Shard) })
}

// addChange adds the steps of the placement driver that lead from one record to the next.
func (o *modelObserver) addChange(was, now *metapb.Shard) {
	t := o.trace
	sealing := func(s *metapb.Shard) bool { return shardRecord{Shard: s}.sealing() }
	switch f := now.Formation; {
	case was.Generation == 0:
		t.add("FOUND", setOf(now.Stores), t.begin(1, f.BaseIndex, setOf(now.Stores)))
		t.add("STAGE", number(1), number(f.MajoritySync))
	case now.Generation > was.Generation:
		var members []uint64
		for _, m := range f.Members {
			members = append(members, m.Store)
			if o.world.nodes[m.Store-1].rows[targetShard].GetSeal().GetAttempt() != was.GetSeal().GetAttempt() {
				t.recoveriesWithoutAStore++
			}
		}
		t.add("FORM", setOf(members), number(f.Source-1), t.begin(now.Generation, f.BaseIndex, setOf(members)), truth(f.Loss != ""))
	case sealing(now) && !sealing(was):
		t.add("ATTEMPT", number(now.Seal.Attempt))
	case sealing(was) && !sealing(now):
		t.add("CANCEL")
	default:
		for _, n := range o.world.nodes {
			switch in, wasIn := slices.Contains(now.Stores, uint64(n.id)), slices.Contains(was.Stores, uint64(n.id)); {
			case in && !wasIn:
				t.add("ENTER", number(n.id-1))
			case wasIn && !in:
				t.add("LEAVE", number(n.id-1))
			}
		}
	}
	t.add("STORESET", setOf(now.Stores))
}

func (o *modelObserver) observeStore(n *node) {
	s, row := &o.stores[n.id-1], n.rows[targetShard]
	p := n.spaces[row.GetSpace()]
	if p == nil || p.index == 0 { // a new member waits without data
		p = &progress{}
	}
	o.observePower(n, p)
	sealed := uint32(0)
	if row.GetState() == localpb.ReplicaState_REPLICA_STATE_SEALED {
		sealed = row.Seal.GetGeneration()
	}
	switch {
	case p.generation == 0 && (s.generation != 0 || (sealed == 0 && s.sealed != 0 && s.sealed < o.newestRecord().Generation)):
		o.flush(n.id)
		o.trace.add("DISCARD", number(n.id-1))
		*s = observedStore{powerLosses: s.powerLosses}
	case sealed != 0 && row.Seal.Attempt == s.attempt && s.generation != 0 && p.index > s.applied:
		o.trace.add("FETCH", number(n.id-1), number(p.generation), o.trace.note(o.positionOf(p), p.index))
		s.generation, s.applied, s.synced = p.generation, p.index, p.index
	case p.generation > s.generation:
		o.flush(n.id)
		o.trace.add("BEGIN", number(n.id-1), number(p.generation))
		s.generation, s.applied, s.powerLost = p.generation, o.trace.bases[p.generation], false
		s.synced = s.applied
	case sealed < s.sealed && s.generation <= s.sealed && row != nil:
		o.trace.add("UNSEAL", number(n.id-1))
		s.sealed--
	}
	if p.generation != 0 {
		o.observeState(n, row, p)
	}
	if attempt := row.GetSeal().GetAttempt(); sealed != 0 && attempt > s.attempt {
		o.flush(n.id)
		o.trace.add("SEAL", number(n.id-1), number(sealed), number(attempt))
		s.sealed, s.attempt = sealed, attempt
	}
}

// observePower looks at the state that a store has found after a power failure.
func (o *modelObserver) observePower(n *node, p *progress) {
	s := &o.stores[n.id-1]
	if s.powerLosses == len(n.powerLosses) {
		return
	}
	s.powerLosses = len(n.powerLosses)
	if s.generation == 0 || p.generation != s.generation {
		return
	}
	o.flush(n.id)
	kept := min(p.index, s.applied) // a batch may have been committed in the event of the failure
	o.trace.add("POWER", number(n.id-1), o.trace.note(o.positionOf(p), kept))
	s.applied, s.synced, s.pending, s.powerLost = kept, kept, position{}, true
}

func (o *modelObserver) observeState(n *node, row *localpb.Replica, p *progress) {
	s, at := &o.stores[n.id-1], o.positionOf(p)
	if at.entry != s.pending.entry {
		o.flush(n.id)
	}
	s.pending = at
	if synced := p.durableConf.Index; synced > s.synced && synced <= p.index {
		o.flush(n.id)
		o.trace.add("SYNC", number(n.id-1), o.trace.note(position{p.generation, synced, o.entryAt(p.generation, synced, &p.durableConf.ConfState)}, synced))
		s.synced = synced
	}
	if s.powerLost && slices.Contains(p.conf.Members(), ident.PeerID(row.Peer)) {
		o.flush(n.id)
		o.trace.add("JOINED", number(n.id-1))
		s.powerLost = false
	}
}

func (o *modelObserver) positionOf(p *progress) position {
	return position{p.generation, p.index, o.entryAt(p.generation, p.index, &p.conf.ConfState)}
}

// entryAt describes an entry by stores. A joint change that only replaces IDs changes no stores.
func (o *modelObserver) entryAt(generation uint32, at uint64, conf *raftmsg.ConfState) modelEntry {
	stores := func(peers []uint64) (set number) {
		for _, p := range peers {
			set |= 1 << (ident.PeerID(p).Store() - 1)
		}
		return set
	}
	e := modelEntry{voters: stores(conf.Voters), outgoing: stores(conf.VotersOutgoing)}
	if e.outgoing == e.voters {
		e.outgoing = 0
	}
	m := o.world.checker.historyIn(targetShard, generation).marks[at]
	e.term, e.stage = term(m.term), number(m.stage)
	return e
}

func (o *modelObserver) flush(id ident.StoreID) {
	s := &o.stores[id-1]
	if s.pending.generation == s.generation && s.pending.index > s.applied {
		o.trace.apply(id, s.pending)
		s.applied = s.pending.index
	}
}

func (o *modelObserver) flushAll() {
	for _, n := range o.world.nodes {
		o.flush(n.id)
	}
}

func setOf(stores []uint64) (set number) {
	for _, s := range stores {
		set |= 1 << (s - 1)
	}
	return set
}

func truth(b bool) number {
	if b {
		return 1
	}
	return 0
}
