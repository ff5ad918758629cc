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

// workerRoom keeps the replicas from filling their disks. Stores tell each other in their heartbeats how much room
// they have. A shard is out of space if it has no majority without the voters that are low on disk.
//
//   - The leader of such a shard refuses new data, with an error that routers do not retry.
//   - Any other shard accepts writes. A follower whose disk space is scarce drops the new entries and falls behind.
//   - That follower cannot get later deletions through the log, because the entries before the deletions do not fit
//     on its disk. It catches up with a snapshot instead, once the snapshot is smaller than its own copy.
//
// These rules only refuse requests, drop messages and compact logs, so outdated knowledge of a disk is safe.
type workerRoom struct {
	feature
}

// replicaRoom is the state of workerRoom for one replica.
type replicaRoom struct {
	// keepsUp says that the follower receives new entries, and not a backlog. The flag is set by an append that has
	// an uncommitted entry, and cleared when an append is dropped.
	keepsUp bool
	// skipTo is the index up to which the next call of workerRoom.review drops log entries. It is the leader's
	// applied index at the last call, if a voter was short of disk space at that time.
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
	least      peerpb.DiskRoom // the disk room of the fullest store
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
	case s.least >= roomScarce: // changing a TTL rewrites the value, which needs disk space
		return busy(h.shard, 100, "the disk of store %v is almost full: a TTL can be set when compactions have made room; deletions work now", s.fullest)
	}
	return nil
}

// admitAppend reports whether a follower accepts the entries of an append message. A follower with scarce disk space
// accepts entries only if the whole shard is out of space, because the leader then refuses new data and the new
// entries are deletions. The older entries that a lagging follower lacks may add data, so this exception does not
// cover them.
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
		return current // Raft rejects the append if earlier entries are missing
	}
	return h.room.keepsUp
}

// review drops the log entries that a follower with scarce disk space has not accepted since the last review, so that
// Raft offers that follower a snapshot. The entries stay if the shard's snapshot cannot fit.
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

// checkRoom aborts a snapshot at a store with scarce space, once the snapshot is as large as the copy that it
// would replace.
func (r *incomingSnapshot) checkRoom() error {
	if r.replica == nil || !r.beganScarce || r.bytes.Load() < r.replica.reportedBytes.Load() {
		return nil
	}
	return fmt.Errorf("the disk of store %v is almost full, and the snapshot of shard %v would free no space", r.store.config.Store, r.header.Shard)
}
