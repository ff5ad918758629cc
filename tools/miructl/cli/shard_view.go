package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
)

type shardsView struct {
	Shards []shardView `json:"shards"`
}

type shardView struct {
	adminview.Shard
	hashes partition.Range
	record *metapb.Shard
}

func viewShard(s *pdpb.ShardStatus) shardView {
	return shardView{adminview.ShardOf(s), hashesOf(s), s.GetShard()}
}

func viewShards(all []*pdpb.ShardStatus) shardsView {
	v := shardsView{Shards: []shardView{}}
	for _, s := range all {
		v.Shards = append(v.Shards, viewShard(s))
	}
	return v
}

func hashesOf(s *pdpb.ShardStatus) partition.Range {
	r := s.GetShard().GetRange()
	return partition.Range{First: partition.Hash(r.GetFirst()), Last: partition.Hash(r.GetLast())}
}

func (v shardsView) show(out io.Writer) {
	var rows []table.Row
	for _, s := range v.Shards {
		rows = append(rows, table.Row{
			s.ID, s.RangeFirst + "-" + s.RangeLast, s.leaderText(), s.othersText(), s.TermInGeneration, s.Generation, s.Keys, bytesText(s.Bytes),
			rate(float64(s.Work)),
		})
	}
	header := table.Row{"id", "hashes", "leader", "others", "term", "gen", "keys", "size", "work/s"}
	if slices.ContainsFunc(v.Shards, func(s shardView) bool { return s.splitCell() != "" }) {
		header = append(header, "splitting")
		for i, s := range v.Shards {
			rows[i] = append(rows[i], s.splitCell())
		}
	}
	grid(out, header, rows, "id", "term", "gen", "keys", "size", "work/s")
}

func (s shardView) leaderText() string {
	if s.LeaderStore == 0 {
		return "none"
	}
	return fmt.Sprintf("store %d", s.LeaderStore)
}

// othersText lists the IDs of the shard's stores, except the leader's store. An ID is in parentheses if that store is
// not known to run a replica of the shard.
func (s shardView) othersText() string {
	runs := make(map[uint64]bool)
	for _, r := range s.Replicas {
		runs[r.Store] = runs[r.Store] || (r.Connected && r.State == "running")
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
	s.showSplits(out)
	if !s.record.Serves() {
		return
	}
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
