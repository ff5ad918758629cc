package adminview

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Shard describes a shard for display, including the state that each of its replicas last reported.
type Shard struct {
	ID          uint64   `json:"id"`
	RangeFirst  string   `json:"range_first"`
	RangeLast   string   `json:"range_last"`
	Generation  uint32   `json:"generation"`
	Version     uint64   `json:"version"`
	Stores      []uint64 `json:"stores"`
	LeaderStore uint64   `json:"leader_store"` // 0 if no leader is known
	Leader      string   `json:"leader"`
	RaftTerm
	Keys     uint64    `json:"keys"`
	Bytes    uint64    `json:"bytes"`
	Work     float32   `json:"request_units_per_second"`
	Outage   string    `json:"outage,omitempty"` // why the shard is down
	Replicas []Replica `json:"replicas"`
	// Parent is the shard whose split created this one.
	Parent uint64 `json:"parent,omitempty"`
	Split  *Split `json:"split,omitempty"`
}

// Replica describes a replica for display, as its store last reported it to the placement driver.
type Replica struct {
	Store     uint64 `json:"store"`
	Peer      string `json:"peer"`
	Role      string `json:"role"`
	State     string `json:"state"`
	Reason    string `json:"reason,omitempty"`
	Connected bool   `json:"connected"`
	Leads     bool   `json:"leads"`
	RaftTerm
	Applied     uint64 `json:"applied"`
	AppliedText uint64 `json:"applied_text,string"`
	Commit      uint64 `json:"commit"`
	CommitText  uint64 `json:"commit_text,string"`
	Keys        uint64 `json:"keys"`
	Bytes       uint64 `json:"bytes"`
	LogBytes    uint64 `json:"log_bytes"`
}

// RaftTerm holds a Raft term in several forms, for display. The upper 32 bits of a term are the shard's generation.
type RaftTerm struct {
	Term     uint64 `json:"term"`
	TermText uint64 `json:"term_text,string"`
	// TermInGeneration is the lower 32 bits of the Raft term. Printed tables show TermInGeneration instead of the whole
	// term.
	TermInGeneration uint32 `json:"term_in_generation"`
}

// TermOf converts a Raft term to the forms that are displayed.
func TermOf(term uint64) RaftTerm { return RaftTerm{term, term, uint32(term)} }

// ShardOf converts a shard's status to a Shard for display. The counts of keys and bytes come from the leader's
// report.
func ShardOf(s *pdpb.ShardStatus) Shard {
	leader := ident.PeerID(s.GetRoute().GetLeader())
	hashes := s.GetShard().GetRange()
	v := Shard{
		ID:          s.GetShard().GetId(),
		RangeFirst:  fmt.Sprintf("%08x", hashes.GetFirst()),
		RangeLast:   fmt.Sprintf("%08x", hashes.GetLast()),
		Generation:  s.GetShard().GetGeneration(),
		Version:     s.GetShard().GetVersion(),
		Stores:      append([]uint64{}, s.GetShard().GetStores()...),
		LeaderStore: uint64(leader.Store()),
		Leader:      leader.String(),
		RaftTerm:    TermOf(s.GetRoute().GetTerm()),
		Work:        s.GetRequestUnitsPerSecond(),
		Outage:      s.GetOutage(),
		Replicas:    []Replica{},
		Parent:      s.GetShard().GetParent(),
		Split:       splitOf(s),
	}
	roles := make(map[uint64]metapb.PeerRole)
	for _, p := range s.GetRoute().GetPeers() {
		roles[p.Id] = p.Role
	}
	for _, status := range s.Replicas {
		r := status.GetReport()
		v.Replicas = append(v.Replicas, Replica{
			Store:       status.Store,
			Peer:        ident.PeerID(r.GetPeer()).String(),
			Role:        enumText(roles[r.GetPeer()].String(), "PEER_ROLE_"),
			State:       enumText(r.GetState().String(), "REPLICA_STATE_"),
			Reason:      r.GetReason(),
			Connected:   status.Connected,
			Leads:       leader != 0 && r.GetPeer() == uint64(leader),
			RaftTerm:    TermOf(r.GetTerm()),
			Applied:     r.GetApplied(),
			AppliedText: r.GetApplied(),
			Commit:      r.GetCommit(),
			CommitText:  r.GetCommit(),
			Keys:        r.GetKeys(),
			Bytes:       r.GetBytes(),
			LogBytes:    r.GetLogBytes(),
		})
		if r.GetPeer() == uint64(leader) {
			v.Keys, v.Bytes = r.GetKeys(), r.GetBytes()
		}
	}
	return v
}
