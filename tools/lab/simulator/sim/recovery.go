package sim

import (
	"maps"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
)

// drawQuorumLoss decides at random whether this run may destroy the Raft logs of a majority of stores. The shards
// then need recoveries, which may lose recent writes. A write that a client has seen may be lost in only one case:
// the responding store lost power before syncing that write.
func (s *shape) drawQuorumLoss(w *World) {
	s.quorumLoss = w.odds(0.3) || (s.moves && w.odds(0.4))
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

// powerLoss describes one power failure of a simulated machine. For each shard, "durable" holds the sequence number
// of the last write that the store had synced.
type powerLoss struct {
	at      Time
	durable map[ident.ShardID]uint64
	// harmless is set if the durability settings at that time guaranteed that a power failure loses no acknowledged
	// write.
	harmless bool
}

// notePowerLoss records a power failure of the simulated machine, and how far each of its replicas had synced.
func (n *node) notePowerLoss() {
	b := powerLoss{n.world.now, map[ident.ShardID]uint64{}, n.world.promisesNoLoss()}
	for _, p := range n.spaces {
		b.durable[p.shard] = p.synced.sequence
	}
	n.powerLosses = append(n.powerLosses, b)
}

// mayHaveLost reports whether this store is allowed to have lost the write with the given sequence number. That
// requires a power failure which meets three conditions:
//   - It happened at or after the given time.
//   - The store had not synced the write yet.
//   - The durability settings did not promise that writes survive a power failure.
func (n *node) mayHaveLost(id ident.ShardID, sequence uint64, since Time) bool {
	return slices.ContainsFunc(n.powerLosses, func(b powerLoss) bool {
		return !b.harmless && b.at >= since && b.durable[id] < sequence
	})
}

// This method tells the checker that a shard has been recovered into a new generation. The recovery takes its data
// from the replica on the store f.Source. So the new generation's history of writes starts as a copy of that
// replica's history, up to f.BaseIndex.
func (x *Checker) recovered(id ident.ShardID, f *metapb.Formation) {
	if x.splitLineage.children[id] != nil || (f.BaseIndex == 0 && x.splitLineage.origins[id] != nil) {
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
	next.recoveries = newest.recoveries + 1
	// Append the new history to the shard's list, which has one element per generation. That takes a loop, because a
	// recovery that abandons a split may skip a generation number: the one that the split's children had.
	for len(x.histories[id]) < int(f.Generation) {
		x.histories[id] = append(x.histories[id], next)
	}
	x.world.tracef("shard %v goes on in generation %d from sequence %d of %d", id, f.Generation, end, len(newest.effects))
}

// checkTruncation checks a recovery that discards all writes after the sequence number "end". It fails the run unless
// the durability guarantees allow that loss. It returns true if some response had already shown a discarded write.
//
// It also relaxes the checks of the operations in flight, so that they are no longer required to see the discarded
// writes.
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
			// Exempt this pending operation from the checks if its store has responded, and then lost unsynced writes
			// in a power failure. The response may still reach the client. It could report a key as absent although
			// the recovery has undone the key's deletion.
			o.lossAllowed = o.lossAllowed ||
				(o.returned.by != nil && o.returned.by.mayHaveLost(id, uint64(len(h.effects)), o.returned.at) && uint64(len(h.effects)) > end)
		}
		if o.effect > end {
			o.effect = 0
		}
	}
	return lost
}

// returnedSequence returns the sequence number of the newest write that is visible in the store's response to an
// operation. It returns 0 if there was no response, or if the response shows no write.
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
		// The response to a delete shows the record that was deleted, so "at" is that record's sequence number. The
		// deletion itself is the key's next change. Find that change, and return its sequence number.
		for _, change := range h.key(o.key).changes {
			if change > at {
				return change
			}
		}
	}
	return at
}

// until returns a copy of the history that ends at the given sequence number and log index. Both histories share the
// maps in which the checker tracks Raft messages.
func (h *history) until(end, index uint64) *history {
	next := &history{
		versions: map[uint64]uint64{},
		effects:  slices.Clone(h.effects[:end]), marks: maps.Clone(h.marks), keys: map[string]*keyHistory{},
		entries: h.entries, leaders: h.leaders, proposals: h.proposals,
		applied: maps.Clone(h.applied), settling: h.settling.recoveredAt(point{index, end}, h.marks[index].stage),
	}
	maps.DeleteFunc(next.applied, func(at uint64, _ appliedEntry) bool { return at > index })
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

// expiredBefore returns "expired", the sequence number of a key's expired record, if that record has survived a
// recovery. Otherwise it returns 0. "last" is the sequence number of the key's last surviving write.
func expiredBefore(last, expired uint64) uint64 {
	if expired > last {
		return 0
	}
	return expired
}

// keysWithAllowedLoss returns the keys for which a recovery has lost the result of an operation, in a way that the
// durability guarantees allow.
func (x *Checker) keysWithAllowedLoss() map[string]bool {
	keys := map[string]bool{}
	for _, o := range x.operations {
		if o.lossAllowed {
			keys[o.key] = true
		}
	}
	return keys
}

// majorityLogLoss makes a recovery necessary by destroying the Raft logs of most or all of a shard's stores. It
// restarts the stores, but one may return much later. It then disturbs the recovery with more crashes and driver
// failovers.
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

// takeDown crashes a simulated store, and schedules its restart. If losesLog is true, the store also loses its Raft
// log. If "absent" is true, the restart comes much later. If both are false, the store is spared half of the time.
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
