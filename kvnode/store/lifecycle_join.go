package store

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// A replica that lost its log has a new ID (R6). The new ID is in no Raft configuration, so the replica neither
// campaigns nor counts towards a quorum. The replica sends join requests, which ask the leader to replace the old ID
// with the new ID in one joint change (R7). These requests get no reply, so the replica repeats them until it has
// joined (P-7).

// requestJoin asks the other members to add this replica's ID to the Raft group. A replica needs that after losing
// its log, because it then has a new ID. It asks at every tick, until it has applied a non-joint configuration in
// which it votes.
//
// An empty replica always asks, in case it has lost its log and the group knows only its old ID.
func (w *worker) requestJoin(h *replicaHandle) {
	conf := h.raft.Configuration()
	if h.rejoinReason == "" && h.damage == nil && conf.Index > 0 {
		return
	}
	id := h.raft.Identity()
	switch joined := h.raft.Joined(); {
	case joined && h.rejoinReason != "":
		w.store.log.Info("replica rejoined with its new ID", "shard", id.Shard, "replica", id.Peer)
		h.rejoinReason = ""
		fallthrough
	case joined:
		// The replica has joined its group, so delete its Damage record. Do so even if h.rejoinReason was never set. A
		// replica that lost its log before it had any data has only the Damage record.
		w.clearDamage(h)
		return
	case h.rejoinReason == "" && conf.Index > 0:
		return
	}
	for _, store := range h.joinTargets() {
		// Only the store in this replica ID matters. The boot and the number are placeholders, which the receiver
		// ignores.
		to := ident.NewPeerID(store, 1, 1)
		o := w.outgoing(store)
		o.envelopes = append(o.envelopes, transport.Envelope{
			Shard: id.Shard, Generation: id.Generation, From: id.Peer, To: to, Join: true,
			Message: raftmsg.Message{From: uint64(id.Peer), To: uint64(to)},
		})
	}
}

// joinTargets lists the other stores on which the shard's leader may be. Requests to join the group go to all of
// them.
func (h *replicaHandle) joinTargets() []ident.StoreID {
	own, conf := h.raft.Identity().Peer.Store(), h.raft.Configuration()
	var stores []ident.StoreID
	for _, member := range conf.Members() {
		stores = append(stores, member.Store())
	}
	if conf.Index == 0 {
		for _, id := range h.row.Stores {
			stores = append(stores, ident.StoreID(id))
		}
	}
	return slices.DeleteFunc(stores, func(id ident.StoreID) bool { return id == own })
}

// clearDamage deletes the replica's Damage record. It is called once the replica has joined its group. The replica has
// then applied all entries up to the membership change that added it, so nothing is missing.
func (w *worker) clearDamage(h *replicaHandle) {
	if h.damage == nil {
		return
	}
	h.damage = nil
	w.store.recorder.records.post(record{
		worker: w, done: damageCleared{},
		write: func(_ *recorder, b engine.Batch) { localspace.DropDamage(b, h.shard) },
	})
}

// damageCleared is the event that follows the deletion of a replica's Damage record. The worker ignores the event.
type damageCleared struct{}

func (damageCleared) handle(*worker) {}

// handleJoin handles a message in which another replica asks to join the Raft group. It does not check the addressee,
// m.To, because any leader of the generation may add the sender.
func (h *replicaHandle) handleJoin(m *transport.Envelope) {
	if id := h.raft.Identity(); m.Generation == id.Generation && m.From.Store() != id.Peer.Store() {
		h.raft.Wake()
		h.raft.Join(m.From)
	}
}
