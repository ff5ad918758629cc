package store

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/shard/engine"
)

// A replica that lost its log has a new ID (R6). The new ID is in no Raft configuration, so the replica neither
// campaigns nor counts towards a quorum. That ends when the leader replaces the old ID with the new ID, in one joint
// change (R7). Join requests get no reply and are repeated (P-7).

// requestJoin asks the other members' stores to add this replica's new ID to the group. It asks at every tick, until
// the replica has applied a non-joint configuration in which it votes. Requests to one store share a frame.
//
// A new, empty replica asks too: the store's previous replica ID may be a member that lost its log before it received
// any data.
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
		// A replica that was still empty when it lost its log has no rejoinReason, but its record of possible data
		// loss must be cleared too.
		w.clearDamage(h)
		return
	case h.rejoinReason == "" && conf.Index > 0:
		return
	}
	for _, store := range h.joinTargets() {
		// Only the store part of the ID matters: see handleJoin.
		to := ident.NewPeerID(store, 1, 1)
		o := w.outgoing(store)
		o.envelopes = append(o.envelopes, transport.Envelope{
			Shard: id.Shard, Generation: id.Generation, From: id.Peer, To: to, Join: true,
			Message: raftpb.Message{From: uint64(id.Peer), To: uint64(to)},
		})
	}
}

// joinTargets lists the stores that may host the leader.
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

// clearDamage deletes the record that the replica may have lost data. By now the replica has applied all entries up
// to the membership change that added it, so nothing is missing.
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

// damageCleared reports that the record of a replica's possible data loss has been deleted.
type damageCleared struct{}

func (damageCleared) handle(*worker) {}

// handleJoin passes a join request to the replica. The addressee is not checked: any leader of
// the generation may add the sender.
func (h *replicaHandle) handleJoin(m *transport.Envelope) {
	if id := h.raft.Identity(); m.Generation == id.Generation && m.From.Store() != id.Peer.Store() {
		h.raft.Wake()
		h.raft.Join(m.From)
	}
}
