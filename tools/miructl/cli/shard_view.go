package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/plural"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
)

type shardsView struct {
	Shards []shardView `json:"shards"`
}

type shardView struct {
	ID          uint64   `json:"id"`
	RangeFirst  string   `json:"range_first"`
	RangeLast   string   `json:"range_last"`
	Generation  uint32   `json:"generation"`
	Version     uint64   `json:"version"`
	Stores      []uint64 `json:"stores"`
	LeaderStore uint64   `json:"leader_store"` // 0: none known
	Leader      string   `json:"leader"`
	termView
	Keys     uint64        `json:"keys"`
	Bytes    uint64        `json:"bytes"`
	Outage   string        `json:"outage,omitempty"` // why it is down
	Replicas []replicaView `json:"replicas"`

	hashes partition.Range
}

type replicaView struct {
	Store     uint64 `json:"store"`
	Peer      string `json:"peer"`
	Role      string `json:"role"`
	State     string `json:"state"`
	Reason    string `json:"reason,omitempty"`
	Connected bool   `json:"connected"`
	Leads     bool   `json:"leads"`
	termView
	Applied     uint64 `json:"applied"`
	AppliedText uint64 `json:"applied_text,string"`
	Commit      uint64 `json:"commit"`
	CommitText  uint64 `json:"commit_text,string"`
	Keys        uint64 `json:"keys"`
	Bytes       uint64 `json:"bytes"`
	LogBytes    uint64 `json:"log_bytes"`
}

// termView is a Raft term, whose upper half is the generation of the shard.
type termView struct {
	Term     uint64 `json:"term"`
	TermText uint64 `json:"term_text,string"`
	// TermInGeneration is the lower half, which tables show.
	TermInGeneration uint32 `json:"term_in_generation"`
}

func viewTerm(term uint64) termView { return termView{term, term, uint32(term)} }

func viewShards(all []*pdpb.ShardStatus) shardsView {
	v := shardsView{Shards: []shardView{}}
	for _, s := range all {
		v.Shards = append(v.Shards, viewShard(s))
	}
	return v
}

// keys is about how many there are.
func (v shardsView) keys() (n int64) {
	for i := range v.Shards {
		n += int64(v.Shards[i].Keys)
	}
	return n
}

func viewShard(s *pdpb.ShardStatus) shardView {
	leader := ident.PeerID(s.GetRoute().GetLeader())
	hashes := hashesOf(s)
	v := shardView{
		ID:          s.GetShard().GetId(),
		RangeFirst:  fmt.Sprintf("%08x", uint32(hashes.First)),
		RangeLast:   fmt.Sprintf("%08x", uint32(hashes.Last)),
		Generation:  s.GetShard().GetGeneration(),
		Version:     s.GetShard().GetVersion(),
		Stores:      append([]uint64{}, s.GetShard().GetStores()...),
		LeaderStore: uint64(leader.Store()),
		Leader:      leader.String(),
		termView:    viewTerm(s.GetRoute().GetTerm()),
		Outage:      s.GetOutage(),
		Replicas:    []replicaView{},
		hashes:      hashes,
	}
	roles := make(map[uint64]metapb.PeerRole)
	for _, p := range s.GetRoute().GetPeers() {
		roles[p.Id] = p.Role
	}
	for _, status := range s.Replicas {
		r := status.GetReport()
		v.Replicas = append(v.Replicas, replicaView{
			Store:       status.Store,
			Peer:        ident.PeerID(r.GetPeer()).String(),
			Role:        enumText(roles[r.GetPeer()].String(), "PEER_ROLE_"),
			State:       enumText(r.GetState().String(), "REPLICA_STATE_"),
			Reason:      r.GetReason(),
			Connected:   status.Connected,
			Leads:       leader != 0 && r.GetPeer() == uint64(leader),
			termView:    viewTerm(r.GetTerm()),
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

func hashesOf(s *pdpb.ShardStatus) partition.Range {
	r := s.GetShard().GetRange()
	return partition.Range{First: partition.Hash(r.GetFirst()), Last: partition.Hash(r.GetLast())}
}

// enumText makes "needs snapshot" of REPLICA_STATE_NEEDS_SNAPSHOT.
func enumText(name, prefix string) string {
	text := strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(name, prefix), "_", " "))
	if text == "unspecified" {
		return "none"
	}
	return text
}

func (v shardsView) show(out io.Writer) {
	var rows []table.Row
	for _, s := range v.Shards {
		rows = append(rows, table.Row{
			s.ID, s.RangeFirst + "-" + s.RangeLast, s.leaderText(), s.othersText(), s.TermInGeneration, s.Generation, s.Keys, bytesText(s.Bytes),
		})
	}
	grid(out, table.Row{"id", "hashes", "leader", "others", "term", "gen", "keys", "size"}, rows, "id", "term", "gen", "keys", "size")
}

func (s shardView) leaderText() string {
	if s.LeaderStore == 0 {
		return "none"
	}
	return fmt.Sprintf("store %d", s.LeaderStore)
}

// othersText lists the stores that may hold the other replicas; a store whose
// replica does not run is put in brackets.
func (s shardView) othersText() string {
	runs := make(map[uint64]bool)
	for _, r := range s.Replicas {
		runs[r.Store] = runs[r.Store] || r.Connected && r.State == "running"
	}
	var words []string
	for _, store := range s.Stores {
		switch {
		case store == s.LeaderStore:
		case runs[store]:
			words = append(words, fmt.Sprint(store))
		default:
			words = append(words, fmt.Sprintf("(%d)", store))
		}
	}
	return strings.Join(words, " ")
}

func (s shardView) show(out io.Writer) {
	r := s.RangeFirst + "-" + s.RangeLast
	fmt.Fprintf(out, "shard %d: hashes %s (%s of the space), generation %d, version %d\n", s.ID, r, s.share(), s.Generation, s.Version)
	fmt.Fprintf(out, "leader %s, term %d, %s, %s\n\n", s.leaderText(), s.TermInGeneration, plural.Of(s.Keys, "key"), bytesText(s.Bytes))
	if s.Outage != "" {
		fmt.Fprintf(out, "! down: %s\n\n", s.Outage)
	}
	var rows []table.Row
	for _, r := range s.Replicas {
		what := r.Role
		if r.Leads {
			what = "leader"
		}
		state := r.State
		if !r.Connected {
			state = "not connected, was " + state
		}
		rows = append(rows, table.Row{r.Store, r.Peer, what, state, r.TermInGeneration, r.Applied, r.Commit, bytesText(r.LogBytes), r.Reason})
	}
	grid(out, table.Row{"store", "peer", "role", "state", "term", "applied", "commit", "log", "reason"}, rows,
		"store", "term", "applied", "commit", "log")
}

// share is the part of the hash space that the shard owns.
func (s shardView) share() string {
	part := float64(s.hashes.Last-s.hashes.First) + 1
	return fmt.Sprintf("%.2f %%", part/(float64(partition.Whole.Last)+1)*100)
}
