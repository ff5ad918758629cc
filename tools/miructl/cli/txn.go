package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/internal/text/plural"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

func newTransactions(e *env) *cobra.Command {
	ls := &cobra.Command{
		Use: "ls", Short: "List open transactions, conflicts and lock waits by shard", Args: cobra.NoArgs,
		Long: `List the shards in which transactions over several shards hold locks, or in which
requests have recently met such locks. The figures are from the leaders' last
reports, and the rates are averages over about ten seconds.

A conflict makes a transaction start again. A lock wait delays another request.
The key is where the last of those happened, or one of a transaction that is old.
"miructl top" shows the busiest keys, and "miructl kv txn" runs a transaction.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.AskPD(cmd.Context(), func(ctx context.Context, pd *pdclient.Client) error {
				answer, err := pd.Placement().ListTransactions(ctx)
				if err != nil {
					return e.Explain(err)
				}
				view := transactionsView(adminview.TransactionsOf(answer))
				for i, s := range view.Shards {
					view.Shards[i].Key = kvtext.Escape([]byte(s.Key))
				}
				return e.show(cmd, view, view.show)
			})
		},
	}
	return group("txn", "Inspect transactions over several shards", ls)
}

type transactionsView adminview.Transactions

func (v transactionsView) show(out io.Writer) {
	if len(v.Shards) == 0 {
		fmt.Fprintln(out, "no open transactions, and no recent conflicts")
	} else {
		grid(out, table.Row{"shard", "leader", "open", "oldest", "decided by", "waiting", "conflicts/s", "lock waits/s", "key"},
			viewEach(v.Shards, transactionsRow), "shard", "open", "oldest", "waiting", "conflicts/s", "lock waits/s")
	}
	for _, s := range v.Shards {
		if s.Stuck != "" {
			fmt.Fprintf(out, "! stuck in shard %d: %s\n", s.Shard, s.Stuck)
		}
	}
	if n := len(v.Leaderless); n > 0 {
		fmt.Fprintf(out, "not included: %s without a leader, such as shard %d\n", plural.Of(n, "shard"), v.Leaderless[0])
	}
}

func transactionsRow(s adminview.ShardTransactions) table.Row {
	oldest, home := "-", "-"
	if s.Open > 0 {
		age := time.Duration(s.OldestAgeMs) * time.Millisecond
		if age > time.Second {
			age = age.Round(time.Second)
		}
		oldest, home = age.String(), fmt.Sprint("shard ", s.DecidedBy)
	}
	return table.Row{
		s.Shard, fmt.Sprint("store ", s.LeaderStore), s.Open, oldest, home, s.Waiting, fineRate(s.Conflicts), fineRate(s.LockWaits), cmp.Or(s.Key, "-"),
	}
}
