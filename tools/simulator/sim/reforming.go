package sim

import (
	"maps"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
)

// In perilous runs any number of stores may lose their logs, and shards are
// formed anew. Then a history may end and go on from an earlier place. What was
// said to clients must not be behind that place, unless the store that said it
// lost its power before it had synced it.

func (s *shape) drawPeril(w *World) {
	s.perilous = w.odds(0.3) || s.moves && w.odds(0.4)
	if s.perilous && !s.moves && w.odds(0.15) {
		s.replicas = 1
		for i := range s.members {
			s.members[i] = s.members[i][:1]
		}
	}
}

func (w *World) perilous() bool { return w.shape.perilous }

// sealedEver reports whether any shard's generation was ever about to end.
func (w *World) sealedEver() bool {
	return slices.ContainsFunc(w.pd.promised, func(p promise) bool { return p.GetSeal().GetAttempt() > 0 })
}

// promised is what a store told a client.
type promised struct {
	by     *node // nil: nothing
	at     Time
	answer *kvpb.Response
}

// blackoutOf is a loss of power: how far each shard was synced then.
type blackoutOf struct {
	at      Time
	durable map[ident.ShardID]uint64
}

// blackout takes note of what the machine may lose now.
func (n *node) blackout() {
	b := blackoutOf{n.world.now, map[ident.ShardID]uint64{}}
	for _, p := range n.places {
		b.durable[p.shard] = p.durable
	}
	n.blackouts = append(n.blackouts, b)
}

// mayForget reports whether a store may have lost, with its power, what stood at
// a sequence when it told of it.
func (n *node) mayForget(id ident.ShardID, sequence uint64, since Time) bool {
	return n.world.shape.sync != store.SyncAlways && slices.ContainsFunc(n.blackouts, func(b blackoutOf) bool {
		return b.at >= since && b.durable[id] < sequence
	})
}

// reformed begins the history of a generation: it is what the source of the base
// knew, up to the base.
func (x *Witness) reformed(id ident.ShardID, f *metapb.Formation) {
	newest := x.history(id)
	source := x.world.nodes[f.Source-1].reached(id)
	h := newest
	if source.generation > 0 {
		h = x.historyIn(id, source.generation)
	}
	end := uint64(0)
	if f.BaseIndex > 0 {
		m, ok := h.marks[f.BaseIndex]
		if !ok || m.term != f.BaseTerm {
			x.world.fail("shard %v is formed anew at %d of term %d, where nobody ever stood", id, f.BaseIndex, f.BaseTerm)
			return
		}
		end = m.sequence
	}
	x.forget(id, newest, end)
	next := h.until(end, f.BaseIndex)
	x.histories[id] = append(x.histories[id], next)
	x.world.say("shard %v goes on in generation %d from sequence %d of %d", id, f.Generation, end, len(newest.effects))
}

// forget checks that nothing that was said is lost, or may be, and lets what is
// under way begin anew.
func (x *Witness) forget(id ident.ShardID, h *history, end uint64) {
	for _, o := range x.operations {
		if o.shard != id || o.forgiven {
			continue
		}
		if at := x.said(h, o); at > end {
			if !o.said.by.mayForget(id, at, o.said.at) {
				x.world.fail("shard %v is formed anew from sequence %d, and store %v has told of sequence %d to %v", id, end, o.said.by.id, at, o)
				return
			}
			o.forgiven = true
		}
		if o.fate == underWay {
			last := h.key(o.key).before(end)
			o.floor, o.lapsed = min(o.floor, last), lapsedBefore(last, o.lapsed)
			for name, f := range o.floors {
				last := h.key(name).before(end)
				o.floors[name] = floors{min(f.shown, last), lapsedBefore(last, f.lapsed)}
			}
			// What is absent in an answer on its way may be there again.
			o.forgiven = o.forgiven || o.said.by != nil && o.said.by.mayForget(id, uint64(len(h.effects)), o.said.at) && uint64(len(h.effects)) > end
		}
		if o.effect > end {
			o.effect = 0
		}
	}
}

// said is the newest sequence that an answer to an operation shows, 0 if it
// shows none or there is none.
func (x *Witness) said(h *history, o *operation) uint64 {
	if o.said.by == nil {
		return 0
	}
	if page := o.said.answer.GetScanPage(); page != nil {
		newest := uint64(0)
		for _, r := range page.Records {
			newest = max(newest, x.sequence(o.shard, r.Version))
		}
		return newest
	}
	told := *o
	told.answer = o.said.answer
	s := told.sight()
	at := x.sequence(o.shard, s.version)
	if s.absent && o.fate == answered && !isMortal(o.key) {
		return x.absence(o, h, h.key(o.key))
	}
	if o.kind == remove && s.effect {
		// The delete is what follows the record that it shows.
		for _, change := range h.key(o.key).changes {
			if change > at {
				return change
			}
		}
	}
	return at
}

// until is the history up to a sequence and an index. What was sent in any
// generation is known in all of them.
func (h *history) until(end, index uint64) *history {
	next := &history{
		effects: slices.Clone(h.effects[:end]), marks: maps.Clone(h.marks), keys: map[string]*keyHistory{},
		entries: h.entries, leaders: h.leaders, rounds: h.rounds, proposals: h.proposals,
	}
	maps.DeleteFunc(next.marks, func(at uint64, _ mark) bool { return at > index })
	for i := range next.effects {
		e := &next.effects[i]
		k := next.key(e.key)
		k.changes = append(k.changes, uint64(i+1))
		switch {
		case e.operation != nil:
			e.operation.effect = uint64(i + 1)
		case e.deleted && !e.reaped:
			k.removes++
		}
	}
	for name, k := range h.keys {
		n := next.key(name)
		last := n.before(end)
		n.shown, n.lapsed = min(k.shown, last), lapsedBefore(last, k.lapsed)
	}
	return next
}

// lapsedBefore is what is known to have expired when all behind last is lost: if
// the record that was shown to is among that, nothing is known of the one before.
func lapsedBefore(last, lapsed uint64) uint64 {
	if lapsed > last {
		return 0
	}
	return lapsed
}

// forgivenKeys are those of which something was lost, as the guarantees allow.
func (x *Witness) forgivenKeys() map[string]bool {
	keys := map[string]bool{}
	for _, o := range x.operations {
		if o.forgiven {
			keys[o.key] = true
		}
	}
	return keys
}

// darkness takes the logs of most or all stores of the shard at once, or one
// after another, and brings the machines back; one perhaps only much later. The
// placement driver changes meanwhile, and stores die again.
func darkness(w *World) {
	for range 1 + w.rng.IntN(3) {
		w.gather()
		w.pass(w.between(20*millisecond, 200*millisecond))
		members := slices.Clone(w.shape.members[theShard-1])
		w.rng.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
		struck := len(members)
		if w.odds(0.5) {
			struck = len(members)/2 + 1
		}
		absent := -1
		if len(members) > 1 && w.odds(0.5) {
			absent = w.rng.IntN(len(members))
		}
		for i, m := range members {
			w.strike(w.nodes[m], i < struck, i == absent)
			if w.odds(0.3) {
				w.pass(w.between(0, 30*millisecond))
			}
		}
		w.disturbForming()
	}
	w.scatter()
}

// strike takes a store down, with or without its log.
func (w *World) strike(n *node, forgets, absent bool) {
	switch {
	case forgets && w.odds(0.7):
		n.machineCrash()
	case forgets:
		n.crash()
		n.loseLog()
	case w.odds(0.5):
		n.crash()
	}
	back := w.between(5*millisecond, 150*millisecond)
	if absent {
		if !forgets {
			n.crash()
		}
		back = w.between(500*millisecond, 3*second)
	}
	w.after(back, n.start)
}

// disturbForming strikes while the shard is being formed anew.
func (w *World) disturbForming() {
	before := w.pd.generation(theShard)
	w.until(2*second, func() bool { return w.pd.sealing(theShard) })
	if w.odds(0.5) {
		w.pass(w.between(0, 60*millisecond))
		w.mishap()
	}
	w.until(3*second, func() bool { return w.pd.generation(theShard) > before })
	if w.odds(0.5) {
		w.pass(w.between(0, 60*millisecond))
		w.mishap()
	}
	w.pass(w.between(50*millisecond, 600*millisecond))
}

// mishap is a fault in the middle of a formation.
func (w *World) mishap() {
	n := w.nodes[pick(w, w.shape.members[theShard-1]...)]
	switch w.rng.IntN(4) {
	case 0:
		w.pd.failover()
	case 1:
		n.crash()
	case 2:
		n.machineCrash()
	case 3:
		n.mute = true
		w.after(w.between(100*millisecond, 1500*millisecond), func() { n.mute = false })
	}
	w.after(w.between(5*millisecond, 300*millisecond), n.start)
}
