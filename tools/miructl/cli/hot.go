package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/adminview"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newHot(e *env) *cobra.Command {
	var limit int
	var span time.Duration
	c := &cobra.Command{
		Use: "hot", Short: "Show the shards and stores with the most work", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if limit < 0 || span <= 0 {
				return exit.Misuse(fmt.Errorf("--limit %d, --span %v: the limit cannot be negative, and the span must be positive", limit, span))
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
	err = e.AskPD(ctx, func(ctx context.Context, pd *pdclient.Client) error {
		answer, err := pd.ListShards(ctx)
		if err != nil {
			return e.Explain(err)
		}
		shards = answer.Shards
		return nil
	})
	return shards, err
}

type hotView adminview.Hot

func viewHot(before, after []*pdpb.ShardStatus, took time.Duration, limit int) hotView {
	v := adminview.HotOf(adminview.ServedOf(before), adminview.ServedOf(after), took)
	v.Shards = v.Shards[:min(limit, len(v.Shards))]
	return hotView(v)
}

func (v hotView) show(out io.Writer) {
	var rows []table.Row
	for _, t := range v.Shards {
		rows = append(rows, table.Row{t.ID, fmt.Sprintf("store %d", t.Leader), rate(t.Reads), rate(t.Writes), rate(t.Work)})
	}
	grid(out, table.Row{"shard", "leader", "reads/s", "writes/s", "work/s"}, rows, "shard", "reads/s", "writes/s", "work/s")
	fmt.Fprintln(out)
	rows = nil
	for _, t := range v.Stores {
		rows = append(rows, table.Row{t.ID, rate(t.Reads), rate(t.Writes), rate(t.Work)})
	}
	grid(out, table.Row{"store", "reads/s", "writes/s", "work/s"}, rows, "store", "reads/s", "writes/s", "work/s")
	fmt.Fprintln(out, "\nWork is in request units: a small get or put is 1, and scans, large values and upkeep count for what they cost.")
}

func rate(perSecond float64) string { return fmt.Sprintf("%.0f", perSecond) }
