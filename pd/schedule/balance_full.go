package schedule

import (
	"fmt"
	"slices"

	"github.com/dustin/go-humanize"
)

// relieveFull moves replicas off each full disk until it is no longer full, whatever the loads and weights are. The
// targets must be sorted by load, and stay so.
func (ps *pass) relieveFull(targets []int) {
	for from := range ps.Stores {
		for ps.Stores[from].Connected() && ps.IsFull(from) && !ps.full(false) {
			i, to := ps.pickRelief(from, targets)
			if i < 0 {
				break
			}
			why := fmt.Sprintf("store %v has only %s, and store %v has %s", ps.Stores[from].ID, ps.freeSpace(from), ps.Stores[to].ID, ps.freeSpace(to))
			if !ps.move(i, from, to, why) {
				break
			}
			ps.sortByLoad(targets)
		}
	}
}

// pickRelief chooses the first target that has room for a replica of a full store, and the largest such replica. It
// returns the indexes of the shard and the target, or -1 for both.
//
// The search looks at each of the store's replicas once per target. It is not charged to the scheduler's probes,
// because a zone that stays full would then keep the other zones from being balanced.
func (ps *pass) pickRelief(from int, targets []int) (shard, target int) {
	held, _ := ps.shardsOf()
	for _, to := range targets {
		if !ps.HasRoom(to, 0) {
			continue
		}
		best := -1
		for _, i := range held[from] {
			sh := &ps.Shards[i]
			larger := best < 0 || sh.Bytes > ps.Shards[best].Bytes
			if larger && ps.HasRoom(to, sh.Bytes) && ps.movableBut(int(i), ps.Stores[from].ID) && ps.canSend(sh) && ps.mayReplace(sh, from, to) {
				best = int(i)
			}
		}
		if best >= 0 {
			return best, to
		}
	}
	return -1, -1
}

// reliefOf says whether the replicas of a full store move away, and if not, why.
func (ps *pass) reliefOf(from int) string {
	held, _ := ps.shardsOf()
	targets := slices.DeleteFunc(ps.byLoad(), func(to int) bool { return !ps.HasRoom(to, 0) })
	switch {
	case len(held[from]) == 0:
		return "it has no replicas, so other files fill the disk"
	case ps.leaving(ps.Stores[from].ID) > 0:
		return "its replicas are moving to stores with room"
	case len(targets) == 0:
		return "its replicas stay, because no other store has room"
	case ps.paused(balanceScheduler):
		return "its replicas stay, because the scheduler balance is paused"
	}
	if i, _ := ps.pickRelief(from, targets); i >= 0 {
		return "its replicas are about to move to stores with room"
	}
	for _, i := range held[from] {
		sh := &ps.Shards[i]
		if j := slices.IndexFunc(targets, func(to int) bool { return sh.Leaving(ps.Stores[to].ID) }); j >= 0 {
			return fmt.Sprintf("store %v has room, but is still removing a former replica of shard %v (`miructl scheduler why shard %v`)",
				ps.Stores[targets[j]].ID, sh.ID, sh.ID)
		}
	}
	return fmt.Sprintf("the stores with room cannot take its replicas now, for example because they have the same shards or are in other zones "+
		"(`miructl scheduler why shard %v`)", ps.Shards[held[from][0]].ID)
}

func (ps *pass) freeSpace(at int) string {
	store := &ps.Stores[at]
	if store.CapacityBytes == 0 {
		return "a disk of unknown size"
	}
	return humanize.IBytes(store.AvailableBytes) + " of " + humanize.IBytes(store.CapacityBytes) + " free"
}
