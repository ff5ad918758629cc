package store

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/shard"
)

// While a group sleeps (R32), nobody hears its leader. In place of that stores
// hear each other: one beat per pair of stores, however many groups they share.
// A replica wakes when anything is asked of it, when a message comes, when what
// it leads has records that expire, when the store of its leader falls silent or comes back in another life, and when a
// store returns that was silent when the group fell asleep. Then it gets ticks
// again, and all else is Raft's.

// Units are ticks.
const (
	// sleepAfter is how long a leader has nothing to do before its group sleeps.
	sleepAfter = 20
	beatEvery  = 2
)

// sleep is a replica's.
type sleep struct {
	asleep bool
	// ticking says that the replica is among those that get ticks.
	ticking bool
	leader  ident.StoreID   // whose silence wakes it
	dead    []ident.StoreID // whose return wakes it
	due     uint64          // the tick that wakes it, because records expire
}

// neighbour is a store that this one shares groups with.
type neighbour struct {
	store  ident.StoreID
	life   transport.Life
	silent int // ticks since it was heard
	clock  readings
}

// watch is a worker's view of the other stores.
type watch struct {
	// ticking are the replicas that are awake, and perhaps some that have just
	// fallen asleep.
	ticking []*hosted
	// due is no later than the first tick at which a sleeper wakes.
	due        uint64
	neighbours []*neighbour // in the order in which they were first heard
	// stale says that what was published of whom replicas know lacks some.
	stale bool
}

func (v *watch) of(store ident.StoreID) *neighbour {
	for _, n := range v.neighbours {
		if n.store == store {
			return n
		}
	}
	return nil
}

// rouse has a replica get ticks again.
func (w *worker) rouse(h *hosted) {
	if h.sleep.asleep {
		h.sleep.asleep = false
		w.store.sleepers.Add(-1)
	}
	if !h.sleep.ticking {
		h.sleep.ticking = true
		w.watch.ticking = append(w.watch.ticking, h)
	}
}

// lay has a replica get no more ticks.
func (w *worker) lay(h *hosted, leader ident.StoreID, dead []ident.StoreID) {
	if !h.sleep.asleep {
		w.store.sleepers.Add(1)
	}
	h.sleep.asleep, h.sleep.leader, h.sleep.dead = true, leader, dead
	h.unapplied = nil // it is empty, and its memory may serve whoever is awake
	h.sleep.due = w.dueTick(h)
	w.watch.due = min(w.watch.due, h.sleep.due)
	h.describe()
}

// rouseIf wakes the sleepers for whom a reason holds.
func (w *worker) rouseIf(reason func(*sleep) bool) {
	for _, h := range w.byShard {
		if h.sleep.asleep && reason(&h.sleep) {
			h.replica.Stir()
			w.rouse(h)
		}
	}
}

// dueTick is about when a sleeping leader has something to reap: ticks may come
// late, and then so does it.
func (w *worker) dueTick(h *hosted) uint64 {
	due := h.nextDue.Load()
	if due == shard.NoneDue || !h.replica.Leads() {
		return shard.NoneDue
	}
	now := h.replica.Now()
	return w.ticks + 1 + (due-min(due, now))/uint64(max(1, w.store.config.TickEvery.Milliseconds()))
}

// rouseDue wakes the leaders that have something to reap.
func (w *worker) rouseDue() {
	w.watch.due = shard.NoneDue
	w.rouseIf(func(s *sleep) bool {
		if s.due > w.ticks {
			w.watch.due = min(w.watch.due, s.due)
		}
		return s.due <= w.ticks
	})
}

// passTime passes a tick to the replicas that are awake.
func (w *worker) passTime() {
	v := &w.watch
	w.listen()
	ticking := v.ticking
	v.ticking = nil // who is roused meanwhile comes behind
	awake := ticking[:0]
	for _, h := range ticking {
		if w.replicas[h.shard] == h && !h.sleep.asleep && w.tickOne(h) {
			awake = append(awake, h)
		} else {
			h.sleep.ticking = false
		}
	}
	clear(ticking[len(awake):])
	v.ticking = append(awake, v.ticking...)
	w.sendOut()
}

// tickOne reports whether the replica is still awake.
func (w *worker) tickOne(h *hosted) bool {
	if !h.awake && !w.wake(h) {
		return true
	}
	if !w.logs.stuck {
		if !h.touched && w.fallAsleep(h) {
			return false
		}
		w.mindClock(h)
		h.replica.Tick()
		w.askToJoin(h)
		w.reap(h)
		w.touch(h)
	}
	h.describe()
	return true
}

// fallAsleep puts a group to sleep that this store leads, if it may be.
func (w *worker) fallAsleep(h *hosted) bool {
	after := w.store.config.SleepAfter
	if after < 0 || h.renamed != "" || len(h.unapplied) > 0 || w.due(h) || w.store.astray() {
		return false
	}
	rest, tell, ok := h.replica.FallAsleep(after, w.hasHeard)
	if !ok {
		return false
	}
	id := h.replica.Identity()
	for _, to := range tell {
		o := w.outgoing(to.Store())
		o.envelopes = append(o.envelopes, transport.Envelope{
			Shard: id.Shard, Generation: id.Generation, From: id.Peer, To: to, Sleep: true, Dead: rest.Dead,
			Message: raftpb.Message{From: uint64(id.Peer), To: uint64(to), Term: rest.Term, Index: rest.Index, Commit: rest.Index},
		})
	}
	w.lay(h, w.store.config.Store, rest.Dead)
	return true
}

// mayRest lets a follower sleep if it is where its leader believes it to be,
// and if this store hears the leader's.
func (w *worker) mayRest(h *hosted, m *transport.Envelope) {
	rest := shard.Rest{Term: m.Message.Term, Index: m.Message.Index, Dead: m.Dead}
	switch {
	case w.store.config.SleepAfter < 0, h.renamed != "", len(h.unapplied) > 0, h.touched, m.Message.Commit != m.Message.Index,
		!w.hasHeard(m.From.Store()):
		return
	}
	if h.replica.MayRest(m.Generation, m.From, m.To, &rest) {
		w.lay(h, m.From.Store(), rest.Dead)
	}
}

// hasHeard reports whether a store was heard within an election timeout.
func (w *worker) hasHeard(store ident.StoreID) bool {
	n := w.watch.of(store)
	return n != nil && n.silent < w.store.config.Raft.ElectionTicks
}

// hear takes in that a store lives.
func (w *worker) hear(m *transport.Envelope) {
	store, life := m.From.Store(), transport.Life{Boot: m.From.Boot(), Nonce: m.Nonce}
	n := w.watch.of(store)
	if n == nil {
		n = &neighbour{store: store, life: life, silent: w.store.config.Raft.ElectionTicks}
		w.watch.neighbours = append(w.watch.neighbours, n)
	}
	if life.Boot < n.life.Boot {
		return // it was long on its way
	}
	if life != n.life {
		w.rouseIf(func(s *sleep) bool { return s.leader == store })
	}
	if !w.hasHeard(store) {
		w.rouseIf(func(s *sleep) bool { return slices.Contains(s.dead, store) })
	}
	n.life, n.silent = life, 0
	if m.Clock != 0 { // a former version tells none
		n.clock.add(int64(m.Clock)-int64(w.store.config.Raft.Elapsed()), w.ticks)
	}
}

// listen notices who has fallen silent, and lets this store be heard.
func (w *worker) listen() {
	for _, n := range w.watch.neighbours {
		if n.silent++; n.silent == w.store.config.Raft.ElectionTicks {
			w.rouseIf(func(s *sleep) bool { return s.leader == n.store })
		}
	}
	if w.ticks >= w.watch.due {
		w.rouseDue()
	}
	if w.watch.stale || w.ticks%checkTicks == 0 {
		w.watch.stale = false
		w.meet()
	}
	if w.index == 0 && w.ticks%beatEvery == 0 {
		w.judgeClocks()
		w.store.beat()
	}
	if w.store.astray() {
		w.rouseIf(func(s *sleep) bool { return s.leader == w.store.config.Store })
	}
}

// meet publishes which stores this worker's replicas share groups with.
func (w *worker) meet() {
	var met []ident.StoreID
	for _, h := range w.byShard {
		conf := h.replica.Configuration()
		for _, ids := range [][]uint64{conf.Voters, conf.VotersOutgoing, conf.Learners} {
			for _, id := range ids {
				if store := ident.PeerID(id).Store(); store != w.store.config.Store && !slices.Contains(met, store) {
					met = append(met, store)
				}
			}
		}
	}
	w.met.Store(&met)
}

// beat tells the other stores that this one lives: not if it stands still for
// want of room in its log, for then its groups need another leader.
func (s *Store) beat() {
	if s.logStuck() {
		return
	}
	var met []ident.StoreID
	for _, w := range s.workers {
		if m := w.met.Load(); m != nil {
			met = append(met, *m...)
		}
	}
	slices.Sort(met)
	from := ident.NewPeerID(s.config.Store, s.config.Boot, 1) // any name of this life
	for _, store := range slices.Compact(met) {
		to := ident.NewPeerID(store, 1, 1)
		s.config.Network.Send(store, []transport.Envelope{{
			From: from, To: to, Nonce: s.config.Local.Boot.Nonce, Clock: s.config.Raft.Clock(),
			Message: raftpb.Message{From: uint64(from), To: uint64(to)},
		}})
	}
}
