package sim

import (
	"maps"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
)

// drawQuorumLoss decides whether any number of stores may lose their logs. Shards are then
// recovered, which may truncate their history. A result returned to a client must survive,
// unless the store that returned it lost power before syncing it.
func (s *shape) drawQuorumLoss(w *World) {
	s.quorumLoss = w.odds(0.3) || s.moves && w.odds(0.4)
	if s.quorumLoss && !s.moves && w.odds(0.15) {
		s.replicas = 1
		for i := range s.members {
			s.members[i] = s.members[i][:1]
		}
	}
}

func (w *World) quorumLoss() bool { return w.shape.quorumLoss }

// sealedEver reports whether any shard has started sealing.
func (w *World) sealedEver() bool {
	return slices.ContainsFunc(w.pd.records, func(p shardRecord) bool { return p.GetSeal().GetAttempt() > 0 })
}

// sentResponse is a response that a store sent to a client.
type sentResponse struct {
	by     *node // the store that responded, or nil if none did
	at     Time
	answer *kvpb.Response
}

// powerLoss records how far each shard was synced when the power failed.
type powerLoss struct {
	at      Time
	durable map[ident.ShardID]uint64
	// harmless is set if the cluster had promised to lose nothing when the power failed.
	harmless bool
}

// notePowerLoss records what the machine may lose now.
func (n *node) notePowerLoss() {
	b := powerLoss{n.world.now, map[ident.ShardID]uint64{}, n.world.promisesNoLoss()}
	for _, p := range n.spaces {
		b.durable[p.shard] = p.durable
	}
	n.powerLosses = append(n.powerLosses, b)
}

// mayHaveLost reports whether the store lost power, at or after the given time, before it had synced the write with
// the given sequence number.
func (n *node) mayHaveLost(id ident.ShardID, sequence uint64, since Time) bool {
	return slices.ContainsFunc(n.powerLosses, func(b powerLoss) bool {
		return !b.harmless && b.at >= since && b.durable[id] < sequence
	})
}

// recovered starts the history of a recovered shard's new generation. It copies the source replica's history up to
// the base index.
func (x *Checker) recovered(id ident.ShardID, f *metapb.Formation) {
	if x.splitLineage.children[id] != nil || f.BaseIndex == 0 && x.splitLineage.origins[id] != nil {
		x.world.fail("shard %v is recovered at %d, although it has split or is a child", id, f.BaseIndex)
	}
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
			x.world.fail("shard %v is recovered at %d of term %d, which no replica has applied", id, f.BaseIndex, f.BaseTerm)
			return
		}
		end = m.sequence
	}
	if lost := x.checkTruncation(id, newest, end); lost && x.world.durability.enabled && f.NewestLoss() != f.Generation {
		x.world.fail("shard %v has lost what a store had returned, and its recovery reports no loss", id)
	}
	next := h.until(end, f.BaseIndex)
	for len(x.histories[id]) < int(f.Generation) { // a recovered parent may skip the generation of its split's children
		x.histories[id] = append(x.histories[id], next)
	}
	x.world.tracef("shard %v goes on in generation %d from sequence %d of %d", id, f.Generation, end, len(newest.effects))
}

// checkTruncation checks that cutting the history after the given sequence number loses only what the guarantees
// allow. It also lowers operation.floor, the oldest state that a pending operation may see. It reports whether a
// result that a store has returned is lost.
func (x *Checker) checkTruncation(id ident.ShardID, h *history, end uint64) (lost bool) {
	for _, o := range x.operations {
		if o.shard != id || o.lossAllowed {
			continue
		}
		if at := x.returnedSequence(h, o); at > end {
			if !o.returned.by.mayHaveLost(id, at, o.returned.at) {
				x.world.fail("shard %v is recovered from sequence %d, and store %v has returned sequence %d to %v", id, end, o.returned.by.id, at, o)
				return true
			}
			o.lossAllowed = true
			lost = true
		}
		if o.outcome == pending {
			last := h.key(o.key).before(end)
			o.floor, o.expired = min(o.floor, last), expiredBefore(last, o.expired)
			for name, f := range o.floors {
				last := h.key(name).before(end)
				o.floors[name] = floors{min(f.shown, last), expiredBefore(last, f.expired)}
			}
			// A response in flight may show a key as absent. The truncation may bring that key back.
			o.lossAllowed = o.lossAllowed || o.returned.by != nil && o.returned.by.mayHaveLost(id, uint64(len(h.effects)), o.returned.at) && uint64(len(h.effects)) > end
		}
		if o.effect > end {
			o.effect = 0
		}
	}
	return lost
}

// returnedSequence returns the newest sequence that the store's response to an operation reveals. It is 0 if
// there was no response, or it reveals none.
func (x *Checker) returnedSequence(h *history, o *operation) uint64 {
	if o.returned.by == nil {
		return 0
	}
	if page := o.returned.answer.GetScanPage(); page != nil {
		newest := uint64(0)
		for _, r := range page.Records {
			newest = max(newest, x.sequence(o.shard, r.Version))
		}
		return newest
	}
	told := *o
	told.answer = o.returned.answer
	s := told.observed()
	at := x.sequence(o.shard, s.version)
	if s.absent && o.outcome == answered && !isExpiringKey(o.key) {
		return x.absence(o, h, h.key(o.key))
	}
	if o.kind == remove && s.effect {
		// A delete's response shows the deleted record, so the delete itself is the key's next change.
		for _, change := range h.key(o.key).changes {
			if change > at {
				return change
			}
		}
	}
	return at
}

// until returns a copy of the history that ends at the given sequence number and log index. The copy shares the
// record of sent messages with the original.
func (h *history) until(end, index uint64) *history {
	next := &history{
		effects: slices.Clone(h.effects[:end]), marks: maps.Clone(h.marks), keys: map[string]*keyHistory{},
		entries: h.entries, leaders: h.leaders, rounds: h.rounds, proposals: h.proposals,
	}
	maps.DeleteFunc(next.marks, func(at uint64, _ mark) bool { return at > index })
	for i := range next.effects {
		e := &next.effects[i]
		if e.foreign {
			continue
		}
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
		n.shown, n.expired = min(k.shown, last), expiredBefore(last, k.expired)
	}
	return next
}

// expiredBefore returns the new value of keyHistory.expired when the history is truncated after a sequence number. If
// the expired record is cut off, it returns 0, because nothing is known about the expiry of the key's previous
// record.
func expiredBefore(last, expired uint64) uint64 {
	if expired > last {
		return 0
	}
	return expired
}

// keysWithAllowedLoss returns the keys with a loss that the guarantees allow.
func (x *Checker) keysWithAllowedLoss() map[string]bool {
	keys := map[string]bool{}
	for _, o := range x.operations {
		if o.lossAllowed {
			keys[o.key] = true
		}
	}
	return keys
}

// majorityLogLoss destroys the logs of most or all stores of the shard and restarts them, one
// possibly much later. More crashes and driver failovers hit the recovery.
func majorityLogLoss(w *World) {
	w.pd.loss.enable()
	for range 1 + w.rng.IntN(3) {
		w.focusClients()
		w.advance(w.between(20*millisecond, 200*millisecond))
		members := slices.Clone(w.shape.members[targetShard-1])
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
			w.takeDown(w.nodes[m], i < struck, i == absent)
			if w.odds(0.3) {
				w.advance(w.between(0, 30*millisecond))
			}
		}
		w.disturbRecovery()
	}
	w.spreadClients()
}

// takeDown takes a store down, with or without its log.
func (w *World) takeDown(n *node, losesLog, absent bool) {
	switch {
	case losesLog && w.odds(0.7):
		n.machineCrash()
	case losesLog:
		n.crash()
		n.loseLog()
	case w.odds(0.5):
		n.crash()
	}
	if losesLog && w.odds(0.2) {
		n.engine.LoseJournal()
	}
	back := w.between(5*millisecond, 150*millisecond)
	if absent {
		if !losesLog {
			n.crash()
		}
		back = w.between(500*millisecond, 3*second)
	}
	w.after(back, n.start)
}

// disturbRecovery injects faults while the shard is being recovered.
func (w *World) disturbRecovery() {
	before := w.pd.generation(targetShard)
	w.until(2*second, func() bool { return w.pd.sealing(targetShard) })
	if w.odds(0.5) {
		w.advance(w.between(0, 60*millisecond))
		w.recoveryFault()
	}
	w.until(3*second, func() bool { return w.pd.generation(targetShard) > before })
	if w.odds(0.5) {
		w.advance(w.between(0, 60*millisecond))
		w.recoveryFault()
	}
	w.advance(w.between(50*millisecond, 600*millisecond))
}

// recoveryFault injects one fault into a recovery.
func (w *World) recoveryFault() {
	n := w.nodes[pick(w, w.shape.members[targetShard-1]...)]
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
