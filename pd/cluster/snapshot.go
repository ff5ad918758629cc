package cluster

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
)

// Snapshot is the state of the cluster that placement needs, at one moment. It is immutable and
// may be read without the view's lock.
type Snapshot struct {
	At time.Time
	// Revision identifies the leadership term.
	Revision uint64
	// Settled is set if the schedulers may plan. Otherwise Obstacle says why not: for example, not all stores have
	// reported in this term yet.
	Settled  bool
	Obstacle string
	// Stores and Shards are sorted by id.
	Stores []StoreInfo
	Shards []ShardInfo
	// BrokenLinks are the links between stores that carry no messages. Usually there are none.
	BrokenLinks BrokenLinks
	// SplitHazard says why a split could break client programs that write several keys atomically. It is empty if
	// there is no such risk (S28).
	SplitHazard string
	Origins     Origins

	// place is indexed by store ID, and holds the store's index in Stores plus one. IDs count up from one, so the
	// slice has few gaps.
	place []int32
}

// StoreInfo is one store.
type StoreInfo struct {
	ID    ident.StoreID
	State metapb.StoreState
	// Draining is recorded in etcd, so it holds even while the store is down.
	Draining bool
	Labels   map[string]string
	// Kernel identifies the store's machine. It is empty if unknown.
	Kernel string
	// Weight is the store's relative share of the load. A store of weight 2 carries twice as much as a store of
	// weight 1.
	Weight float64

	CapacityBytes, AvailableBytes uint64
	// Replicas counts all replicas that the store reports, even those that are no member of a group, because each
	// takes a column family. MaxReplicas is the store's own limit, or zero if the store reports no limit.
	Replicas, MaxReplicas int

	// Conditions decide whether the store may lead shards and host replicas.
	Conditions fitness.Conditions
	// Absent says that the store's heartbeat stream has ended, so the store may be stopping.
	Absent bool
	// DiskLow says that the store's disk is almost full, so its leaders refuse writes that add data.
	DiskLow bool
	// KeptCopies counts the copies of replica data that the store has set aside for an administrator (R65).
	KeptCopies int

	// SteadyFor is how long the store has reported without a break.
	SteadyFor time.Duration
	// FirstPages counts the first pages that the store has served for scans over all shards, and Overloads the
	// requests that it has refused for overload. Both count from the start of its process.
	FirstPages, Overloads uint64
}

// ShardInfo is one shard.
type ShardInfo struct {
	ID         ident.ShardID
	Generation uint32
	// Leader is the leading replica, or zero if no connected store reports that it leads.
	Leader ident.PeerID
	// Conf is the log index of the Raft configuration. Joint is set while the configuration is joint, or a membership
	// change is pending.
	Conf  uint64
	Joint bool
	Peers []PeerInfo
	// Hosts are the allowed stores, which the shard's record permits to host a voter (R23).
	Hosts []ident.StoreID
	// Waiting are the IDs of empty replicas that wait to join the group.
	Waiting []ident.PeerID
	// Blocked says why nothing may be planned for the shard. It is empty if planning is allowed.
	Blocked string

	Bytes uint64
	// Reads and Writes are requests per second, as the leader counts them.
	Reads, Writes float64

	Split SplitInfo
}

// PeerInfo is one member of a shard's configuration.
type PeerInfo struct {
	ID   ident.PeerID
	Role metapb.PeerRole
	// Live is set if the store is connected and runs a replica with this ID, unless the replica needs a snapshot or
	// is cut off from the leader. Away is how long the store has been connected without having the replica.
	Live bool
	Away time.Duration
	// CaughtUp is set if the replica is live, is not suspended, and has nearly all entries that the leader has committed.
	CaughtUp bool
	// Progress of an incoming snapshot.
	ReceivedBytes, TotalBytes uint64
}

// NewSnapshot indexes the stores, which must be sorted by id.
func NewSnapshot(snap Snapshot) *Snapshot {
	if n := len(snap.Stores); n > 0 {
		snap.place = make([]int32, snap.Stores[n-1].ID+1)
	}
	for i := range snap.Stores {
		snap.place[snap.Stores[i].ID] = int32(i) + 1
	}
	return &snap
}

// Place is the index of a store in Stores, -1 if there is none.
func (snap *Snapshot) Place(id ident.StoreID) int {
	if uint64(id) >= uint64(len(snap.place)) {
		return -1
	}
	return int(snap.place[id]) - 1
}

// Store is the named store, nil if there is none.
func (snap *Snapshot) Store(id ident.StoreID) *StoreInfo {
	if i := snap.Place(id); i >= 0 {
		return &snap.Stores[i]
	}
	return nil
}

// Index is the index of a shard in Shards, -1 if there is none.
func (snap *Snapshot) Index(id ident.ShardID) int {
	i, found := slices.BinarySearchFunc(snap.Shards, id, func(sh ShardInfo, id ident.ShardID) int { return cmp.Compare(sh.ID, id) })
	if !found {
		return -1
	}
	return i
}

// Shard is the named shard, nil if there is none.
func (snap *Snapshot) Shard(id ident.ShardID) *ShardInfo {
	if i := snap.Index(id); i >= 0 {
		return &snap.Shards[i]
	}
	return nil
}

// Hosts counts the stores that can be given replicas, now or when they are
// back.
func (snap *Snapshot) Hosts() (n int) {
	for i := range snap.Stores {
		if snap.Stores[i].MayHost() {
			n++
		}
	}
	return n
}

// MayHost reports whether the store counts towards the possible number of replicas.
func (s *StoreInfo) MayHost() bool { return !s.Gone() && !s.Draining && s.Weight > 0 }

// Connected reports whether the store is sending reports.
func (s *StoreInfo) Connected() bool {
	return s.State == metapb.StoreState_STORE_STATE_UP || s.State == metapb.StoreState_STORE_STATE_DRAINING
}

// Gone reports whether the store is down or removed, so that shards no longer wait for it.
func (s *StoreInfo) Gone() bool {
	return s.State == metapb.StoreState_STORE_STATE_DOWN || s.State == metapb.StoreState_STORE_STATE_REMOVED
}

// Votes reports whether the peer is a voter. In a joint configuration, only the incoming half counts.
func (p *PeerInfo) Votes() bool { return p.Role == metapb.PeerRole_PEER_ROLE_VOTER }

// Learns reports whether the peer is a learner.
func (p *PeerInfo) Learns() bool { return p.Role == metapb.PeerRole_PEER_ROLE_LEARNER }

// Store returns the store that hosts the peer.
func (p *PeerInfo) Store() ident.StoreID { return p.ID.Store() }

// Peer is the member on a store, nil if there is none.
func (sh *ShardInfo) Peer(on ident.StoreID) *PeerInfo {
	for i := range sh.Peers {
		if sh.Peers[i].Store() == on {
			return &sh.Peers[i]
		}
	}
	return nil
}

// Voters counts all voters, and the voters that have PeerInfo.Live set.
func (sh *ShardInfo) Voters() (all, live int) {
	for i := range sh.Peers {
		if p := &sh.Peers[i]; p.Votes() {
			all++
			if p.Live {
				live++
			}
		}
	}
	return all, live
}

// LiveVoters lists the stores of the voters that have PeerInfo.Live set.
func (sh *ShardInfo) LiveVoters() []ident.StoreID {
	var stores []ident.StoreID
	for i := range sh.Peers {
		if p := &sh.Peers[i]; p.Votes() && p.Live {
			stores = append(stores, p.Store())
		}
	}
	return stores
}

// Heat is the shard's traffic in requests per second.
func (sh *ShardInfo) Heat() float64 { return sh.Reads + sh.Writes }
