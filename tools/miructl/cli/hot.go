package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/ident"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func newHot(e *env) *cobra.Command {
	var limit int
	var span time.Duration
	c := &cobra.Command{
		Use: "hot", Short: "Show the shards and stores with the most traffic", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if limit < 0 || span <= 0 {
				return misuse{fmt.Errorf("--limit %d, --span %v: the limit cannot be negative, and the span must be positive", limit, span)}
			}
			before, err := e.listShards(cmd.Context())
			if err != nil {
				return err
			}
			began := time.Now()
			select {
			case <-time.After(span):
			case <-cmd.Context().Done():
				return cmd.Context().Err()
			}
			after, err := e.listShards(cmd.Context())
			if err != nil {
				return err
			}
			view := viewHot(before, after, time.Since(began), limit)
			return e.show(cmd, view, view.show)
		},
	}
	c.Flags().IntVar(&limit, "limit", 10, "maximum number of shards to show")
	c.Flags().DurationVar(&span, "span", 2*time.Second, "how long to measure")
	return c
}

func (e *env) listShards(ctx context.Context) (shards []*pdpb.ShardStatus, err error) {
	err = e.askPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		answer, err := pd.ListShards(ctx)
		if err != nil {
			return e.explain(err)
		}
		shards = answer.Shards
		return nil
	})
	return shards, err
}

type hotView struct {
	Shards []trafficView `json:"shards"`
	Stores []trafficView `json:"stores"`
}

// trafficView is what a shard or a store serves as leader, per second.
type trafficView struct {
	ID     uint64  `json:"id"`
	Leader uint64  `json:"leader_store,omitempty"`
	Reads  float64 `json:"reads_per_second"`
	Writes float64 `json:"writes_per_second"`
}

func (t trafficView) sum() float64 { return t.Reads + t.Writes }

func viewHot(before, after []*pdpb.ShardStatus, took time.Duration, limit int) hotView {
	v := hotView{Shards: []trafficView{}, Stores: []trafficView{}}
	then := map[uint64]*pdpb.ReplicaReport{}
	for _, s := range before {
		then[s.Shard.Id] = leaderReport(s)
	}
	stores := map[uint64]*trafficView{}
	for _, s := range after {
		was, is := then[s.Shard.Id], leaderReport(s)
		if is == nil || was.GetPeer() != is.Peer || is.ReadsServed < was.ReadsServed || is.WritesServed < was.WritesServed {
			continue // a leader change or a restart reset the counters
		}
		t := trafficView{
			ID: s.Shard.Id, Leader: uint64(ident.PeerID(is.Peer).Store()),
			Reads:  float64(is.ReadsServed-was.ReadsServed) / took.Seconds(),
			Writes: float64(is.WritesServed-was.WritesServed) / took.Seconds(),
		}
		v.Shards = append(v.Shards, t)
		if stores[t.Leader] == nil {
			stores[t.Leader] = &trafficView{ID: t.Leader}
		}
		stores[t.Leader].Reads += t.Reads
		stores[t.Leader].Writes += t.Writes
	}
	for _, t := range stores {
		v.Stores = append(v.Stores, *t)
	}
	hottest := func(a, b trafficView) int { return cmp.Or(cmp.Compare(b.sum(), a.sum()), cmp.Compare(a.ID, b.ID)) }
	slices.SortFunc(v.Shards, hottest)
	slices.SortFunc(v.Stores, hottest)
	v.Shards = v.Shards[:min(limit, len(v.Shards))]
	return v
}

func leaderReport(s *pdpb.ShardStatus) *pdpb.ReplicaReport {
	for _, r := range s.Replicas {
		if leader := s.GetRoute().GetLeader(); leader != 0 && r.GetReport().GetPeer() == leader {
			return r.Report
		}
	}
	return nil
}

func (v hotView) show(out io.Writer) {
	var rows []table.Row
	for _, t := range v.Shards {
		rows = append(rows, table.Row{t.ID, fmt.Sprintf("store %d", t.Leader), rate(t.Reads), rate(t.Writes)})
	}
	grid(out, table.Row{"shard", "leader", "reads/s", "writes/s"}, rows, "shard", "reads/s", "writes/s")
	fmt.Fprintln(out)
	rows = nil
	for _, t := range v.Stores {
		rows = append(rows, table.Row{t.ID, rate(t.Reads), rate(t.Writes)})
	}
	grid(out, table.Row{"store", "reads/s", "writes/s"}, rows, "store", "reads/s", "writes/s")
}

func rate(perSecond float64) string { return fmt.Sprintf("%.0f", perSecond) }
