package cli

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/studies/transactions"
)

func newTransactions() *cobra.Command {
	var c transactions.Config
	cmd := &cobra.Command{
		Use:   "transactions",
		Short: "Measure transactions over shards, beside those within a tag and beside etcd",
		Long: `Starts a cluster and an etcd. Measures a transfer within a tag, over two shards
and on etcd; MULTI and scripts on hot keys, by one router and by two; and atomic
MGET and MSET beside those per key. Fails if a transfer is lost or half applied.`,
		Args: cobra.NoArgs,
	}
	studyCommand(cmd, func(ctx context.Context, env studyEnv) (*result.Study, error) {
		c.Runner = env.Runner
		if _, err := exec.LookPath(c.Etcd); err != nil && c.Etcd != "" {
			return nil, fmt.Errorf("install etcd, name it with --etcd, or leave it out with --etcd='': %w", err)
		}
		return transactions.Run(ctx, c)
	})
	s := cmd.Flags()
	s.StringVar(&c.Etcd, "etcd", "etcd", "`program` of etcd; empty leaves it out")
	s.IntVar(&c.Callers, "callers", 64, "concurrent clients")
	s.IntVar(&c.HotCallers, "hot-callers", 256, "concurrent clients on hot keys")
	s.DurationVar(&c.Window, "window", 2500*time.Millisecond, "time of each measurement")
	s.IntVar(&c.Rounds, "rounds", 3, "measurements of each load")
	s.StringSliceVar((*[]string)(&c.Only), "only", nil, "measure only these `tables`: "+strings.Join(transactions.Tables, ", "))
	return cmd
}
