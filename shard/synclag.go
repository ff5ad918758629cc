package shard

import (
	"maps"
	"math"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// SyncLag tells a leader how far its followers have applied and synced the log. An entry is settled once the leader and
// a majority of the voters have done both (R93). A report is a fact about a replica's disk, so it outlasts elections.
//
// Followers report their synced index in Message.Commit, which Raft does not use in responses. They report their applied
// index in Message.RejectHint, which Raft uses only in a rejection (R52a). A follower that was asked for a sync also
// reports it outside Raft (synclag_requests.go).
type SyncLag struct {
	replica   *Replica
	followers map[uint64]followerSyncs
	requests  syncRequests
}

// followerSyncs holds what a leader knows of one follower. All fields are log indexes.
type followerSyncs struct {
	// The follower has reported these.
	applied, synced uint64
	// asked is the index of the last request for a sync, and overdue that of the last one before the latest tick.
	asked, overdue uint64
	// commit is the highest commit index that the follower was sent since the latest tick.
	commit uint64
}

// SyncLag returns the part of the replica that follows the syncs of the other replicas.
func (r *Replica) SyncLag() *SyncLag { return &r.syncLag }

// Synced returns the index up to which a leader's entries are settled.
func (l *SyncLag) Synced() uint64 { return min(l.replica.durable, l.SyncedByFollowers()) }

// SyncedByFollowers returns the index up to which the entries are settled as soon as the leader has synced them too.
// It is never above the applied index, because a later entry could change the voters.
func (l *SyncLag) SyncedByFollowers() uint64 {
	return min(l.replica.applied, l.ofMajority(func(f followerSyncs) uint64 { return f.synced }))
}

// Pending reports whether the replica leads, and has applied an entry that too few followers have synced.
func (l *SyncLag) Pending() bool {
	return l.replica.Leads() && l.SyncedByFollowers() < l.replica.applied
}

// AppliedByMajority returns the index up to which enough followers have applied the log to form a majority with their
// leader.
func (l *SyncLag) AppliedByMajority() uint64 {
	return l.ofMajority(func(f followerSyncs) uint64 { return f.applied })
}

// ofMajority returns the highest index that a majority of the incoming voters has reached. This replica has reached any
// index, and a follower that has not reported has reached none.
func (l *SyncLag) ofMajority(index func(followerSyncs) uint64) uint64 {
	indexes := make([]uint64, 0, 7)
	for _, id := range l.replica.conf.Voters {
		if id == uint64(l.replica.id) {
			indexes = append(indexes, math.MaxUint64)
		} else {
			indexes = append(indexes, index(l.followers[id]))
		}
	}
	slices.Sort(indexes)
	return indexes[(len(indexes)-1)/2]
}

func isResponseToLeader(m *raftmsg.Message) bool {
	return m.Type == raftpb.MsgAppResp || m.Type == raftpb.MsgHeartbeatResp
}

// The method "send" adds this follower's indexes to a response to the leader. It stores each index plus 1, because 0
// means "not reported".
func (l *SyncLag) send(m *raftmsg.Message) {
	if !isResponseToLeader(m) {
		return
	}
	m.Commit = l.replica.durable + 1
	if !m.Reject {
		m.RejectHint = l.replica.applied + 1
	}
}

// The method "receive" records the indexes in a follower's response.
func (l *SyncLag) receive(m *raftmsg.Message) {
	switch {
	case !isResponseToLeader(m):
	case m.Reject:
		l.record(m.From, 0, reportedIndex(m.Commit))
	default:
		l.record(m.From, reportedIndex(m.RejectHint), reportedIndex(m.Commit))
	}
}

// record never lowers an index. Reports overtake each other, and a replica that loses synced data takes a new ID (R39).
func (l *SyncLag) record(follower, applied, synced uint64) {
	f, known := l.followers[follower]
	if !known {
		l.forgetFormerMembers()
	}
	f.applied, f.synced = max(f.applied, applied), max(f.synced, synced)
	l.followers[follower] = f
}

func reportedIndex(field uint64) uint64 { return max(field, 1) - 1 }

func (l *SyncLag) forgetFormerMembers() {
	members := l.replica.conf.Members()
	maps.DeleteFunc(l.followers, func(id uint64, _ followerSyncs) bool { return !slices.Contains(members, ident.PeerID(id)) })
}
