package store

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard/request"
)

const (
	roomEnough = peerpb.DiskRoom_DISK_ROOM_UNSPECIFIED
	roomLow    = peerpb.DiskRoom_DISK_ROOM_LOW
	roomScarce = peerpb.DiskRoom_DISK_ROOM_SCARCE
)

// workerRoom keeps the replicas from filling their disks. Each store announces its free disk space in its heartbeats:
// enough, low or, worst, scarce. What a shard does depends on its voters:
//
//   - If no majority has enough space, the shard is out of space. Its leader refuses new data, with an error that
//     routers do not retry.
//   - If a majority has enough space, writes go on. A follower with scarce space drops the new entries, and falls
//     behind.
//
// Later deletions cannot reach such a follower through the log, because the entries before them do not fit on its
// disk. It catches up with a snapshot instead, once the snapshot is smaller than its own data.
//
// These rules only refuse requests, drop messages and compact logs. So they are safe even if the knowledge of a disk
// is outdated.
type workerRoom struct {
	feature
}

// replicaRoom holds a replica's state for coping with almost full disks (see workerRoom).
type replicaRoom struct {
	// keepsUp is true if this follower gets entries as soon as the leader creates them. It is false if the follower
	// is behind. An append with an uncommitted entry sets the flag, because only the newest entries are uncommitted.
	// Dropping an append for lack of disk space clears it.
	keepsUp bool
	// skipTo lets a leader make a follower skip entries that do not fit on the follower's disk. Each call of
	// workerRoom.review sets it to the applied index. The next call compacts the log up to that index, so Raft must
	// send a snapshot instead. skipTo is zero unless a voter's disk is almost full.
	skipTo uint64
}

// SetDiskRoom tells the store how much room its data disk has.
func (s *Store) SetDiskRoom(room peerpb.DiskRoom) {
	s.diskLow.Store(room >= roomLow)
	s.diskScarce.Store(room >= roomScarce)
}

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
	if !s.outOfSpace && !wr.store.diskLow.Load() || !h.raft.Leads() || request.OnlyDeletes(r.Call) || request.Resolves(r.Call) {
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
// But if no majority of the voters has enough disk space, the shard needs this follower in order to commit deletions.
// The leader refuses new data in that state, so the follower can safely accept newly proposed entries. It still drops
// older entries, because those may add data.
func (wr *workerRoom) admitAppend(h *replicaHandle, m *raftpb.Message) bool {
	current := m.Commit < m.Index+uint64(len(m.Entries))
	switch {
	case !wr.store.diskScarce.Load():
		h.room.keepsUp = h.room.keepsUp || current
		return true
	case !wr.of(h).outOfSpace:
		h.room.keepsUp = false
	case !h.room.keepsUp:
		h.room.keepsUp = current && m.Index <= h.appliedIndex.Load()
		// Accept the append only if it includes an entry that is not committed yet. If the follower lacks the
		// preceding entries, Raft rejects the append anyway.
		return current
	}
	return h.room.keepsUp
}

// review helps followers that have fallen behind because their disks are almost full. They have no room to replay the
// missed entries. But after deletions, a snapshot may be small enough to fit.
//
// Every roomReviewTicks, the leader compacts its log up to the applied index of the previous review. Raft must then
// offer such followers a snapshot. Shards above maxScarceSnapshotBytes are skipped, because their snapshots would not
// fit.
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
	if r.replica == nil || !r.beganScarce || r.bytes.Load() < r.replica.reportedBytes.Load() {
		return nil
	}
	return fmt.Errorf("the disk of store %v is almost full, and the snapshot of shard %v would free no space", r.store.config.Store, r.header.Shard)
}
