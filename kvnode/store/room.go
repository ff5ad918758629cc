package store

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard/raftmsg"
	"github.com/miruvor/miruvor/shard/request"
)

const (
	roomEnough = peerpb.DiskRoom_DISK_ROOM_UNSPECIFIED
	roomLow    = peerpb.DiskRoom_DISK_ROOM_LOW
	roomScarce = peerpb.DiskRoom_DISK_ROOM_SCARCE
)

// workerRoom keeps the replicas from filling their disks. In its heartbeats, each store rates its free disk space as
// enough, low or scarce (almost none). For each shard there are two cases:
//
//   - If half or more of the voters are short of space, the leader refuses new data. Routers do not retry that error.
//   - Otherwise writes go on. A follower with scarce space drops the new entries, and falls behind.
//
// Deleting keys does not directly help such a follower, because it has no room for the entries that precede the
// deletions. Instead, it catches up with a snapshot, once the shard has become smaller than the follower's outdated
// copy.
//
// These rules only refuse requests, drop messages and compact logs. So they are safe even if a rating is outdated.
type workerRoom struct {
	feature
}

// replicaRoom holds a replica's state for coping with almost full disks (see workerRoom).
type replicaRoom struct {
	// keepsUp is true if this follower is receiving the leader's newest entries, rather than catching up on old ones.
	// The follower recognizes the newest entries because they are not committed yet. The flag is cleared when the
	// follower drops entries for lack of disk space.
	keepsUp bool
	// skipTo is the index up to which this leader will compact its log at the next workerRoom.review. A follower with
	// an almost full disk then gets a snapshot, and skips the entries that it has no room for. skipTo is zero unless
	// a voter's disk is almost full.
	skipTo uint64
}

// SetDiskRoom tells the store how much room its data disk has.
func (s *Store) SetDiskRoom(room peerpb.DiskRoom) {
	s.diskLow.Store(room >= roomLow)
	s.diskScarce.Store(room >= roomScarce)
}

// SetDiskTight tells the store whether its engine reclaims space, which the snapshots of clients would prevent (B33).
func (s *Store) SetDiskTight(tight bool) { s.diskTight.Store(tight) }

func (s *Store) diskRoom() peerpb.DiskRoom {
	switch {
	case s.diskScarce.Load():
		return roomScarce
	case s.diskLow.Load():
		return roomLow
	}
	return roomEnough
}

// shardRoom describes the disks of a shard's live voters.
type shardRoom struct {
	outOfSpace bool
	fullest    ident.StoreID
	least      peerpb.DiskRoom // whether the fullest store's free disk space is enough, low or scarce
}

func (wr *workerRoom) of(h *replicaHandle) (s shardRoom) {
	peers := &wr.worker.liveness
	if !wr.store.diskLow.Load() && !slices.ContainsFunc(peers.peers, func(p *peerStore) bool { return p.room >= roomLow }) {
		return s
	}
	voters, withRoom := h.raft.Configuration().Voters, 0
	for _, id := range voters {
		store := ident.PeerID(id).Store()
		switch room, live := wr.ofStore(store); {
		case !live:
		case room < roomLow:
			withRoom++
		case room > s.least:
			s.fullest, s.least = store, room
		}
	}
	s.outOfSpace = s.least >= roomLow && 2*withRoom <= len(voters)
	return s
}

func (wr *workerRoom) ofStore(store ident.StoreID) (room peerpb.DiskRoom, live bool) {
	if store == wr.store.config.Store {
		return wr.store.diskRoom(), true
	}
	p := wr.worker.liveness.of(store)
	if p == nil {
		return room, false
	}
	return p.room, wr.worker.isLive(store)
}

// checkWrite refuses a write for which the disks have no room.
func (wr *workerRoom) checkWrite(h *replicaHandle, r *Request) *kvpb.ErrorDetail {
	if r.isRead() {
		return nil
	}
	s := wr.of(h)
	if (!s.outOfSpace && !wr.store.diskLow.Load()) || !h.raft.Leads() || request.OnlyDeletes(r.Call) || request.Resolves(r.Call) || r.renewsLease() {
		return nil
	}
	switch {
	case !s.outOfSpace:
		return busy(h.shard, 100, "the disk of store %v is almost full: shard %v waits for another leader", wr.store.config.Store, h.shard)
	case !request.OnlyDeletesOrExpires(r.Call):
		return refused(kvpb.Reason_REASON_QUOTA_EXCEEDED, h.shard,
			"the disk of store %v is almost full, so shard %v accepts no new data: delete data, make room on the disk, or add stores", s.fullest, h.shard)
	// Refuse a change of TTL if disk space is very scarce, because the change rewrites the value.
	case s.least >= roomScarce:
		return busy(h.shard, 100, "the disk of store %v is almost full: a TTL can be set when compactions have made room; deletions work now", s.fullest)
	}
	return nil
}

// admitAppend reports whether a follower accepts the entries of an append message. A follower with an almost full
// disk normally drops them.
//
// The exception is a shard in which half or more of the voters are short of disk space. That shard needs this
// follower in order to commit deletions. Its leader refuses new data, so the follower can safely accept newly
// proposed entries. The follower still drops older entries, which may add data.
func (wr *workerRoom) admitAppend(h *replicaHandle, m *raftmsg.Message) bool {
	current := m.Commit < m.Index+uint64(len(m.Entries))
	switch {
	case !wr.store.diskScarce.Load():
		h.room.keepsUp = h.room.keepsUp || current
		return true
	case !wr.of(h).outOfSpace:
		h.room.keepsUp = false
	case !h.room.keepsUp:
		h.room.keepsUp = current && m.Index <= h.appliedIndex.Load()
		// This follower may be behind, and old entries could fill its disk. So accept the message only if it has a
		// new entry, one that is not committed yet. Raft still rejects the message if it would leave a gap in the
		// log.
		return current
	}
	return h.room.keepsUp
}

// A follower with an almost full disk has no room for the entries that it has missed. But once keys have been
// deleted, a snapshot may fit. This method makes leaders offer snapshots to such followers.
//
// Every roomReviewTicks, a leader compacts the entries that it had already applied one interval ago. Raft must then
// send a snapshot to any follower that lacks them. Shards larger than maxScarceSnapshotBytes are skipped, because
// their snapshots would not fit.
func (wr *workerRoom) review() {
	w := wr.worker
	if w.ticks%roomReviewTicks != 0 {
		return
	}
	for _, h := range w.byShard {
		if wr.of(h).least < roomScarce || !h.raft.Leads() || h.reportedBytes.Load() > maxScarceSnapshotBytes {
			h.room.skipTo = 0
			continue
		}
		if h.room.skipTo > 0 && !h.raft.CatchUps().FeedsFollower() {
			h.raft.Spilling().Abandon()
			h.raft.Shed(0, h.room.skipTo)
			w.logs.writer.Compacted(h.raft.Identity().Peer, h.raft.LogBase())
		}
		h.room.skipTo = h.appliedIndex.Load()
	}
}

// checkRoom applies to a snapshot whose transfer began on an almost full disk. It aborts the transfer once the
// snapshot is as large as the replica's old data. Installing such a snapshot would free no space.
func (r *incomingSnapshot) checkRoom() error {
	if r.replica == nil || !r.beganScarce || r.bytes.Load() < r.replica.heldBytes.Load() {
		return nil
	}
	return fmt.Errorf("the disk of store %v is almost full, and the snapshot of shard %v would free no space", r.store.config.Store, r.header.Shard)
}
