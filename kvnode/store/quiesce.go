package store

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftmsg"
	"github.com/miruvor/miruvor/shard/request"
)

// A quiesced group sends no Raft heartbeats (R32). Instead, each pair of stores exchanges one heartbeat for all the
// groups that they share. A quiesced replica wakes, and gets ticks again, in these cases:
//
//   - A request or a message arrives, except for those that only need [termChecks], and unconfirmed reads.
//   - The replica leads, and has expired keys to remove.
//   - The leader's store times out or restarts.
//   - The replica leads, and so many stores time out that it has no majority.
//   - A member's store was down when the group quiesced, and is now back.

// quiescence records whether a replica is quiesced, and which events must wake it.
type quiescence struct {
	quiesced bool
	// notified is set when the leader tells this follower to quiesce. The follower may stay awake anyway, for example
	// if its state differs from the leader's. Its next tick then wakes the leader, and clears the flag.
	notified bool
	// ticking is set while the replica is in liveness.ticking.
	ticking bool
	leader  ident.StoreID // leader is the store of the group's leader. The replica wakes if that store times out.
	// dead lists the stores that were down when the group quiesced. The replica wakes if one of them returns.
	dead []ident.StoreID
	due  uint64 // the tick at which the replica wakes to remove expired records
}

// peerStore is a store that this one shares groups with.
type peerStore struct {
	store  ident.StoreID
	life   transport.Life
	silent int // ticks since its last heartbeat
	clock  clockSamples
	disk   peerpb.DiskState // disk is the state of the peer's disk, as reported in the peer's last heartbeat.
	room   peerpb.DiskRoom
}

// liveness is a worker's view of the other stores and of its awake replicas.
type liveness struct {
	// ticking lists the awake replicas, and some that have just quiesced.
	ticking []*replicaHandle
	// due is the earliest tick at which a quiesced replica may have to wake to remove expired records.
	due   uint64
	peers []*peerStore // peers lists the other stores, in the order of their first heartbeats.
	// stale is set when the list of stores that get heartbeats, worker.peerStores, may be incomplete. The next tick
	// rebuilds the list.
	stale bool
}

func (v *liveness) of(store ident.StoreID) *peerStore {
	for _, n := range v.peers {
		if n.store == store {
			return n
		}
	}
	return nil
}

// wake resumes a replica's ticks.
func (w *worker) wake(h *replicaHandle) {
	if h.quiescence.quiesced {
		h.quiescence.quiesced = false
		w.store.quiescedCount.Add(-1)
	}
	if !h.quiescence.ticking {
		h.quiescence.ticking = true
		w.liveness.ticking = append(w.liveness.ticking, h)
	}
}

// touchUnlessIdle is like touch, but does not wake a quiesced replica that has nothing to do.
func (w *worker) touchUnlessIdle(h *replicaHandle) {
	if !h.quiescence.quiesced || h.raft.HasWork() {
		w.touch(h)
	}
}

// touchAfter is like touch, but a quiesced leader serves an unconfirmed read without waking. One that has lost its majority
// does wake, because it needs ticks to step down.
func (w *worker) touchAfter(h *replicaHandle, r *Request) {
	if h.quiescence.quiesced && request.Unconfirmed(r.Call) && h.raft.Leads() && w.hearsMajority(h) {
		w.touchUnlessIdle(h)
		return
	}
	w.touch(h)
}

// quiesce stops a replica's ticks.
func (w *worker) quiesce(h *replicaHandle, leader ident.StoreID, dead []ident.StoreID) {
	if !h.quiescence.quiesced {
		w.store.quiescedCount.Add(1)
	}
	h.quiescence.quiesced = true
	h.quiescence.leader = leader
	h.quiescence.dead = dead
	if len(dead) == 0 { // If no member is down, all members have the whole log, so none needs the spilled entries.
		h.raft.Spilling().Clear()
	}
	h.unapplied = nil // the slice is empty; free its memory
	h.quiescence.due = w.expiryTick(h)
	w.liveness.due = min(w.liveness.due, h.quiescence.due)
	h.publishStatus()
}

func (w *worker) wakeIf(reason func(*quiescence) bool) {
	for _, h := range w.byShard {
		if h.quiescence.quiesced && reason(&h.quiescence) {
			h.raft.Wake()
			w.wake(h)
		}
	}
}

// expiryTick estimates the tick at which a quiesced leader will have expired records to remove. If ticks run late,
// the leader wakes late too.
func (w *worker) expiryTick(h *replicaHandle) uint64 {
	due := h.nextDue.Load()
	if due == fsm.NoneDue || !h.raft.Leads() || h.belowFloor() {
		return fsm.NoneDue
	}
	now := h.raft.Now()
	return w.ticks + 1 + (due-min(due, now))/uint64(max(1, w.store.config.TickEvery.Milliseconds()))
}

// wakeForExpiry wakes the leaders that have expired records to remove.
func (w *worker) wakeForExpiry() {
	w.liveness.due = fsm.NoneDue
	w.wakeIf(func(s *quiescence) bool {
		if s.due > w.ticks {
			w.liveness.due = min(w.liveness.due, s.due)
		}
		return s.due <= w.ticks
	})
}

func (w *worker) tickReplicas() {
	v := &w.liveness
	w.checkLiveness()
	w.store.LocalReads.leaders.tick(w)
	ticking := v.ticking
	// The loop below rebuilds v.ticking. Empty the field first, because a replica that wakes during the loop is
	// appended to it. Such replicas are merged into the new list at the end.
	v.ticking = nil
	awake := ticking[:0]
	for _, h := range ticking {
		if w.replicas[h.shard] == h && !h.quiescence.quiesced && w.tickOne(h) {
			awake = append(awake, h)
		} else {
			h.quiescence.ticking = false
		}
	}
	clear(ticking[len(awake):])
	v.ticking = append(awake, v.ticking...)
	w.flushMessages()
}

// tickOne passes a tick to one replica, and reports whether the replica is still awake.
func (w *worker) tickOne(h *replicaHandle) bool {
	if !h.permitted && !w.checkPermit(h) {
		return true
	}
	w.settler.tick(h)
	if !w.logs.stuck {
		if !h.touched && !h.suspended() && h.raft.IdleTicks() >= w.store.config.QuiesceAfter && w.quiesceLeader(h) {
			return false
		}
		w.eligibility.tickReplica(h)
		w.repairs.tick(h)
		h.raft.Tick()
		w.requestJoin(h)
		h.upkeep.Tick()
		if h.raft.HasWork() || h.txns.waiting() {
			w.touch(h)
		}
	}
	if h.quiescence.notified {
		h.quiescence.notified = false
		w.wakeLeader(h)
	}
	if w.ticks%statusTicks == 0 || !h.raft.SameRoles(&h.status.Load().Status) {
		h.publishStatus()
	}
	if h.status.Load().Conf.Index != h.peersConf {
		// The group's members have changed, so mark the list of stores that get heartbeats as outdated. Otherwise a
		// new member's store might get no heartbeats, and would report a broken link to this store.
		w.liveness.stale = true
	}
	return true
}

// wakeLeader asks the leader to resume its heartbeats. A follower calls it if the leader may have quiesced while the
// follower stayed awake. Without heartbeats, the follower would think that the leader is gone. It might then vote for
// another replica, and help to depose a healthy leader.
func (w *worker) wakeLeader(h *replicaHandle) {
	m, ok := h.raft.LeaderWakeUp()
	if !ok {
		return
	}
	id, leader := h.raft.Identity(), ident.PeerID(m.To)
	o := w.outgoing(leader.Store())
	o.envelopes = append(o.envelopes, transport.Envelope{Shard: id.Shard, Generation: id.Generation, From: id.Peer, To: leader, Message: m})
}

// quiesceLeader quiesces a group that this store leads, if the group is idle. It reports whether it did.
func (w *worker) quiesceLeader(h *replicaHandle) bool {
	after := w.store.config.QuiesceAfter
	if after < 0 || h.rejoinReason != "" || len(h.unapplied) > 0 || h.upkeep.NeedsTicks() || h.hasOpenTxns() || w.eligibility.keepsLeadersAwake() {
		return false
	}
	if w.settler.keepsAwake(h) || h.admission.needsTicks() {
		return false
	}
	rest, tell, ok := h.raft.TryQuiesce(after, w.isLive)
	if !ok {
		return false
	}
	id := h.raft.Identity()
	for _, to := range tell {
		o := w.outgoing(to.Store())
		o.envelopes = append(o.envelopes, transport.Envelope{
			Shard: id.Shard, Generation: id.Generation, From: id.Peer, To: to, Quiesce: true, Dead: rest.Dead,
			Message: raftmsg.Message{From: uint64(id.Peer), To: uint64(to), Term: rest.Term, Index: rest.Index, Commit: rest.Index},
		})
	}
	w.quiesce(h, w.store.config.Store, rest.Dead)
	return true
}

// quiesceFollower handles a leader's message that the group quiesces. The follower quiesces only if its state matches
// the leader's, and the leader's store is live.
func (w *worker) quiesceFollower(h *replicaHandle, m *transport.Envelope) {
	h.quiescence.notified = true
	rest := shard.QuiescedState{Term: m.Message.Term, Index: m.Message.Index, Dead: m.Dead}
	switch {
	case w.store.config.QuiesceAfter < 0, h.rejoinReason != "", len(h.unapplied) > 0, h.touched, m.Message.Commit != m.Message.Index,
		h.suspended(), !w.isLive(m.From.Store()):
		return
	}
	if h.raft.MayQuiesce(m.Generation, m.From, m.To, &rest) {
		w.quiesce(h, m.From.Store(), rest.Dead)
	}
}

// isLive reports whether a store sent a heartbeat within an election timeout.
func (w *worker) isLive(store ident.StoreID) bool {
	n := w.liveness.of(store)
	return n != nil && n.silent < w.store.config.Raft.ElectionTicks
}

// handleHeartbeat records a store's liveness, boot and clock.
func (w *worker) handleHeartbeat(m *transport.Envelope) {
	store, life := m.From.Store(), transport.Life{Boot: m.From.Boot(), Nonce: m.Nonce}
	n := w.liveness.of(store)
	if n == nil {
		n = &peerStore{store: store, life: life, silent: w.store.config.Raft.ElectionTicks}
		w.liveness.peers = append(w.liveness.peers, n)
	}
	if life.Boot < n.life.Boot && w.isLive(store) {
		return // This heartbeat is delayed. A higher boot that has fallen silent may have been an old copy (R91).
	}
	if life != n.life {
		w.wakeIf(func(s *quiescence) bool { return s.leader == store })
	}
	if !w.isLive(store) {
		w.wakeIf(func(s *quiescence) bool { return slices.Contains(s.dead, store) })
	}
	n.life = life
	n.room = m.Room
	n.silent = 0
	n.disk = m.Disk
	if m.Clock != 0 {
		n.clock.note(m, w.store.config.Raft.Elapsed(), w.ticks, w.store.config.MaxClockSkew.Milliseconds())
	}
}

// checkLiveness wakes a quiesced replica if its leader's store has timed out, or if it has expired keys to remove. It
// also sends the store's heartbeats.
func (w *worker) checkLiveness() {
	for _, n := range w.liveness.peers {
		n.silent++
		if n.silent == w.store.config.Raft.ElectionTicks {
			w.wakeIf(func(s *quiescence) bool { return s.leader == n.store })
			w.wakeLoneLeaders()
		}
	}
	if w.ticks >= w.liveness.due {
		w.wakeForExpiry()
	}
	if w.liveness.stale || w.ticks%checkTicks == 0 {
		w.liveness.stale = false
		w.publishPeerStores()
	}
	if w.index == 0 && w.ticks%heartbeatEvery == 0 {
		w.updateClockStatus()
		w.sendHeartbeats()
	}
	w.eligibility.tick()
}

// wakeLoneLeaders wakes the leaders that no longer hear a majority. They need ticks to step down, and would be
// reported as leaders until the next request.
func (w *worker) wakeLoneLeaders() {
	for _, h := range w.byShard {
		if h.quiescence.quiesced && h.raft.Leads() && !w.hearsMajority(h) {
			h.raft.Wake()
			w.wake(h)
		}
	}
}

func (w *worker) publishPeerStores() {
	var met []ident.StoreID
	for _, h := range w.byShard {
		conf := h.raft.Configuration()
		h.peersConf = conf.Index
		for _, ids := range [][]uint64{conf.Voters, conf.VotersOutgoing, conf.Learners} {
			for _, id := range ids {
				if store := ident.PeerID(id).Store(); store != w.store.config.Store && !slices.Contains(met, store) {
					met = append(met, store)
				}
			}
		}
	}
	w.peerStores.Store(&met)
}

// sendHeartbeats sends one heartbeat to each peer store. It sends none while the Raft log cannot be written or a
// worker is blocked, so that the groups elect other leaders.
func (w *worker) sendHeartbeats() {
	s := w.store
	if s.logStuck() || s.watchdog.WorkerIsBlocked() {
		return
	}
	from := ident.NewPeerID(s.config.Store, s.config.Boot, 1) // Only the store and the boot in this replica ID matter.
	clock, agreed := s.clocksToSend()
	var synced uint64
	if s.active.Load() {
		synced = s.config.Engine.SyncedSequence()
	}
	now := s.config.Raft.Elapsed()
	for _, store := range s.PeerStores() {
		to := ident.NewPeerID(store, 1, 1)
		var echo uint64
		if w.isLive(store) { // A silent store may be suspended. The time since its stamp would then hide a delay.
			echo = w.liveness.of(store).clock.echo(now)
		}
		s.config.Network.Send(store, []transport.Envelope{{
			From: from, To: to, Nonce: s.config.Local.Boot.Nonce, Clock: clock, AgreedTime: agreed, ChecksTerms: true,
			Stamp: stampAt(now), Echo: echo,
			Synced:  synced,
			Disk:    s.watchdog.Warning(),
			Message: raftmsg.Message{From: uint64(from), To: uint64(to)},
			Room:    s.diskRoom(),
		}})
	}
}

// PeerStores lists the stores that this one shares groups with, and so exchanges heartbeats with.
func (s *Store) PeerStores() []ident.StoreID {
	var met []ident.StoreID
	for _, w := range s.workers {
		if m := w.peerStores.Load(); m != nil {
			met = append(met, *m...)
		}
	}
	slices.Sort(met)
	return slices.Compact(met)
}
