package placement

import "github.com/miruvor/miruvor/pd/cluster"

const (
	// roomShare is the fraction of [PlanContext.fullBytes] up to which balancing fills a disk. The rest is a margin for
	// compactions and logs, so that a replica that has arrived does not have to leave again.
	roomShare = 0.9
	// sameUse is the fraction by which two disks may differ and count as equally full. Stores that share a disk
	// measure it at different moments.
	sameUse = 0.01
)

// IsFull reports whether replicas should leave a store, whatever has filled its disk. The replicas that are leaving
// already count as gone.
func (pc *PlanContext) IsFull(at int) bool {
	store := &pc.Stores[at]
	used := usedBytes(store) - pc.Accounts[at].LeavingBytes
	return store.CapacityBytes > 0 && (used > pc.fullBytes(at) || (store.DiskLow && pc.Accounts[at].LeavingBytes == 0))
}

// HasRoom reports whether a store would stay well below full with that many more bytes. An unknown disk has room.
func (pc *PlanContext) HasRoom(at int, bytes uint64) bool {
	store := &pc.Stores[at]
	return store.CapacityBytes == 0 || (!store.DiskLow && pc.usedWith(at, bytes) <= roomShare*pc.fullBytes(at))
}

// MayBalance reports whether the disks allow a replica of that size to move only to even out the load. The target
// needs room, unless the source is to be emptied. If the source is full, or no store has room, as when all share one
// crowded disk, it is enough that the target gets no fuller than the source.
func (pc *PlanContext) MayBalance(from, to int, bytes uint64) bool {
	source, target := &pc.Stores[from], &pc.Stores[to]
	if pc.HasRoom(to, bytes) || source.Weight <= 0 {
		return true
	}
	if pc.anyRoom && !pc.IsFull(from) {
		return false
	}
	used := pc.usedWith(to, bytes)
	if target.DiskLow || used > pc.fullBytes(to) || source.CapacityBytes == 0 {
		return false
	}
	return used/pc.fullBytes(to) <= (usedBytes(source)-pc.Accounts[from].LeavingBytes)/max(1, pc.fullBytes(from))+sameUse
}

// fullBytes returns the use above which a store's disk is full. That is Rules.DiskStop, or less on a disk so small that
// the store would refuse writes around that mark.
func (pc *PlanContext) fullBytes(at int) float64 {
	capacity := float64(pc.Stores[at].CapacityBytes)
	return max(0, min(pc.Rules.DiskStop*capacity, capacity-float64(pc.Stores[at].TightBytes)))
}

// diskUse predicts what fraction of a store's disk would be in use if the store got a replica of q.Shard.
func (pc *PlanContext) diskUse(q *Question, at int) float64 {
	return pc.usedWith(at, q.Shard.Bytes) / float64(pc.Stores[at].CapacityBytes)
}

// usedWith predicts the use of a store's disk with that many more bytes, and with the snapshots that are on their way.
func (pc *PlanContext) usedWith(at int, bytes uint64) float64 {
	return usedBytes(&pc.Stores[at]) + pc.Accounts[at].IncomingBytes + float64(bytes)
}

func usedBytes(store *cluster.StoreInfo) float64 {
	return float64(store.CapacityBytes - min(store.AvailableBytes, store.CapacityBytes))
}
