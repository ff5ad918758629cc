package cluster

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
)

// Survey is the state of the cluster that placement needs, at one moment. It is immutable and
// may be read without the view's lock.
type Survey struct {
	At time.Time
	// Revision is the number of this placement driver's current term as leader. Each new leader has a higher number.
	Revision uint64
	// Settled is true if the driver knows enough about the cluster to schedule changes. Otherwise Obstacle gives the
	// reason. For example, a new leading driver may not have heard from all stores yet.
	Settled  bool
	Obstacle string
	// Stores and Shards are sorted by id.
	Stores []StoreInfo
	Shards []ShardInfo
	// BrokenLinks says which stores cannot reach which other stores. It is usually empty.
	BrokenLinks BrokenLinks
	Origins     Origins
	// WeightScale is zero until the driver has stored one.
	WeightScale WeightScale

	// place maps a store ID to that store's index in Stores, plus one. Zero means that there is no such store. A
	// slice works as the map because store IDs count up from one.
	place []int32
}

// StoreInfo describes one store in a Survey.
type StoreInfo struct {
	ID    ident.StoreID
	State metapb.StoreState
	// Draining says that all replicas are to be moved off the store. Unlike State, it shows this even while the store
	// is down.
	Draining bool
	Labels   map[string]string
	// Kernel is an ID of the running OS kernel, so stores on the same machine have the same value. It is empty if
	// unknown.
	Kernel string
	// Weight is the weight that an administrator has set if HasWeight is true, and otherwise 1.
	// [WeightScale.Weigh] gives the store's shares of the replicas and leaders.
	Weight    float64
	HasWeight bool
	// LeaderWeight is the weight for leaders that an administrator has set, or nil if none is in effect.
	LeaderWeight *LeaderWeight

	// CapacityBytes is zero if the size of the disk is unknown. With less than TightBytes available, the store is
	// close to refusing writes.
	CapacityBytes, AvailableBytes, TightBytes uint64
	// Replicas counts all replicas that the store reports. Even a replica outside any Raft group counts, because it
	// still uses a RocksDB column family. MaxReplicas is the store's limit on this number, or zero if it reports no
	// limit.
	Replicas, MaxReplicas int

	// Conditions are the store's current problems, such as slowness. They decide whether it may lead shards and host
	// replicas.
	Conditions fitness.Conditions
	// Absent says that the store's heartbeat stream has ended, so the store may be stopping.
	Absent bool
	// DiskLow says that the store's disk is almost full, so its leaders refuse writes that add data.
	DiskLow bool
	// KeptCopies counts the copies of replica data that the store has set aside for an administrator (R65).
	KeptCopies int

	// SteadyFor is how long the store has reported without a break.
	SteadyFor time.Duration
	// FirstPages and Overloads measure the store's load since it started. FirstPages counts scans of the whole
	// cluster, once for each shard whose first page this store has served. Overloads counts the requests refused due
	// to overload.
	FirstPages, Overloads uint64
}

// ShardInfo describes one shard in a Survey.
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
	// Hosts are the stores that may have a voter of the shard, according to the shard's record in etcd (R23).
	Hosts []ident.StoreID
	// Waiting and Departed are the IDs of the replicas on Hosts that are not members. The former wait to join the
	// group. The group has removed the latter, so these replicas need new IDs to join again (R7a).
	Waiting, Departed []ident.PeerID
	// Blocked says why nothing may be planned for the shard. It is empty if planning is allowed.
	Blocked string

	Bytes uint64
	// Heat is the work of the shard's leader, in request units per second (see package work).
	Heat float64

	Split SplitInfo
}

// PeerInfo is one member of a shard's configuration.
type PeerInfo struct {
	ID   ident.PeerID
	Role metapb.PeerRole
	// Live is set if the replica runs on a connected store, can reach the leader, and needs no snapshot. Away is how
	// long the replica has been missing from its store. It is zero while the store is disconnected.
	Live bool
	Away time.Duration
	// CaughtUp is set if the replica is live, is not suspended, and has nearly all entries that the leader has committed.
	CaughtUp bool
	// Suspended is set if the replica's copy is damaged, or differs from the others (R45).
	Suspended bool
	// Stalled is set if a voter on a connected store has failed for a while to sync the configuration, for example for
	// lack of disk space. No other store can leave the shard's Hosts until it has (R23). On a quiet shard, a stalled
	// voter lacks few entries and may count as caught up.
	Stalled bool
	// ReceivedBytes and TotalBytes give the progress of a snapshot that the replica is receiving.
	ReceivedBytes, TotalBytes uint64
}

// Standing says how much a shard can rely on a member. More is better.
type Standing int

// The standings of a member.
const (
	NotLive Standing = iota
	Damaged
	Behind // its copy is intact, but it lags or is stalled
	InSync
)

// NewSurvey completes a Survey with the table for looking up stores by ID. The stores must be sorted by ID.
func NewSurvey(survey Survey) *Survey {
	if n := len(survey.Stores); n > 0 {
		survey.place = make([]int32, survey.Stores[n-1].ID+1)
	}
	for i := range survey.Stores {
		survey.place[survey.Stores[i].ID] = int32(i) + 1
	}
	return &survey
}

// Place is the index of a store in Stores, -1 if there is none.
func (survey *Survey) Place(id ident.StoreID) int {
	if uint64(id) >= uint64(len(survey.place)) {
		return -1
	}
	return int(survey.place[id]) - 1
}

// Store returns the store with the given ID, or nil if there is none.
func (survey *Survey) Store(id ident.StoreID) *StoreInfo {
	if i := survey.Place(id); i >= 0 {
		return &survey.Stores[i]
	}
	return nil
}

// Index is the index of a shard in Shards, -1 if there is none.
func (survey *Survey) Index(id ident.ShardID) int {
	i, found := slices.BinarySearchFunc(survey.Shards, id, func(sh ShardInfo, id ident.ShardID) int { return cmp.Compare(sh.ID, id) })
	if !found {
		return -1
	}
	return i
}

// Shard returns the shard with the given ID, or nil if there is none.
func (survey *Survey) Shard(id ident.ShardID) *ShardInfo {
	if i := survey.Index(id); i >= 0 {
		return &survey.Shards[i]
	}
	return nil
}

// Hosts counts the stores that can be given replicas, including stores that are only temporarily unavailable.
func (survey *Survey) Hosts() (n int) {
	for i := range survey.Stores {
		if survey.Stores[i].MayHost() {
			n++
		}
	}
	return n
}

// MayHost reports whether the store can be given replicas, now or after it reconnects.
func (s *StoreInfo) MayHost() bool { return !s.Gone() && !s.Draining && s.Weight > 0 }

// Connected reports whether the store is sending reports.
func (s *StoreInfo) Connected() bool {
	return s.State == metapb.StoreState_STORE_STATE_UP || s.State == metapb.StoreState_STORE_STATE_DRAINING
}

// Gone reports whether the store is down or removed, so that shards no longer wait for it.
func (s *StoreInfo) Gone() bool {
	return s.State == metapb.StoreState_STORE_STATE_DOWN || s.State == metapb.StoreState_STORE_STATE_REMOVED
}

// Votes reports whether the peer is a voter. A voter that is leaving in a joint configuration does not count.
func (p *PeerInfo) Votes() bool { return p.Role == metapb.PeerRole_PEER_ROLE_VOTER }

// Learns reports whether the peer is a learner.
func (p *PeerInfo) Learns() bool { return p.Role == metapb.PeerRole_PEER_ROLE_LEARNER }

// Standing returns how much the shard can rely on the peer.
func (p *PeerInfo) Standing() Standing {
	switch {
	case !p.Live:
		return NotLive
	case p.Suspended:
		return Damaged
	case !p.CaughtUp || p.Stalled:
		return Behind
	}
	return InSync
}

// Store returns the store that hosts the peer.
func (p *PeerInfo) Store() ident.StoreID { return p.ID.Store() }

// Peer returns the shard's replica on the given store, or nil if there is none.
func (sh *ShardInfo) Peer(on ident.StoreID) *PeerInfo {
	for i := range sh.Peers {
		if sh.Peers[i].Store() == on {
			return &sh.Peers[i]
		}
	}
	return nil
}

// Leaving reports whether a store is among the shard's Hosts without being a member. Unless an operation is adding it,
// it is a former member whose removal is not finished.
func (sh *ShardInfo) Leaving(store ident.StoreID) bool {
	return sh.Peer(store) == nil && slices.Contains(sh.Hosts, store)
}

// Weakest reports whether no voter has a lower [Standing] than the given member. Only such a voter may be removed
// without a successor.
func (sh *ShardInfo) Weakest(member *PeerInfo) bool {
	return !slices.ContainsFunc(sh.Peers, func(p PeerInfo) bool { return p.Votes() && p.Standing() < member.Standing() })
}

// Voters returns the number of the shard's voters, and how many of them are live.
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

// LiveVoters lists the stores of the shard's live voters.
func (sh *ShardInfo) LiveVoters() []ident.StoreID {
	var stores []ident.StoreID
	for i := range sh.Peers {
		if p := &sh.Peers[i]; p.Votes() && p.Live {
			stores = append(stores, p.Store())
		}
	}
	return stores
}
