package cli

import (
	"context"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/internal/cmdline"
	"github.com/miruvor/miruvor/tools/miruchaos/chaos"
	"github.com/miruvor/miruvor/tools/miruchaos/disk"
	"github.com/miruvor/miruvor/tools/miruchaos/protocols"
)

// Run runs one command line and returns the exit code.
func Run(ctx context.Context, args []string, out, errOut io.Writer) int {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	return cmdline.Run[chaos.Found](ctx, newRoot, args, out, errOut)
}

// newRoot builds the commands for cmdline.Run.
func newRoot(began *bool) *cobra.Command {
	var c chaos.Config
	root := &cobra.Command{
		Use:   "miruchaos",
		Short: "Run a cluster under faults and check that what its clients saw is linearizable",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c.Out = cmd.OutOrStdout()
			if c.Seed == 0 {
				c.Seed = rand.Uint64()
			}
			if err := c.Validate(); err != nil {
				return err
			}
			*began = true
			return chaos.Run(cmd.Context(), c)
		},
	}
	root.CompletionOptions.HiddenDefaultCmd = true
	root.AddCommand(&cobra.Command{
		Use: "serve-disk DIR", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			*began = true
			return disk.Serve(args[0], cmd.InOrStdin(), cmd.OutOrStdout())
		},
	})
	root.AddCommand(newSuite(began), newEndurance(began), newBlackouts(began), newBadDisks(began), newPairs(began))
	f := root.Flags()
	f.StringVar(&c.BinDir, "bin", binDir(), "`directory` of the binaries")
	f.IntVar(&c.Rounds, "rounds", 10, "`number` of faults to inject")
	f.IntVar(&c.Stores, "stores", 3, "`number` of stores")
	f.IntVar(&c.Shards, "shards", 16, "`number` of shards")
	f.StringSliceVar(&c.Faults, "faults", chaos.DefaultFaults(), "faults to inject, out of "+strings.Join(chaos.AllFaults(), ", "))
	f.BoolVar(&c.InOrder, "in-order", false, "take the faults in turn instead of at random")
	f.BoolVar(&c.Splits, "splits", false, "split shards beside every fault")
	f.BoolVar(&c.Combined, "combined", false, "also run a router in each store, with leases, and fail unless some reads were local")
	f.BoolVar(&c.Bank, "bank", false, "run transfers between shards by two routers, and check the sum in reads and backups")
	f.BoolVar(&c.Queues, "queues", false, "run job queues by two routers, and check that each element comes out once")
	f.BoolVar(&c.InNamespace, "in-namespace", false, "keep the keys of --queues in a namespace of one shard, where scripts guess their reads")
	f.BoolVar(&c.Pipelines, "pipelines", false, "run ordered Redis pipelines, also in a namespace, and check that no command overtakes another")
	f.BoolVar(&c.Backups, "backups", false, "run a continuous backup and a standby, and check the state of every delta")
	f.BoolVar(&c.Changes, "changes", false,
		"change wal.sync or raft.log, and reads.lease, in each round, cut the power meanwhile, and check that a loss is announced and reported")
	f.BoolVar(&c.Reboots, "reboots", false, "show the stores a new boot ID after each power cut; needs make skewclock")
	f.BoolVar(&c.TxnSyncOff, "no-txn-sync", false, "set txn.sync to off; with --wal-sync=interval, --bank must then find half a transaction after a power-failure")
	f.StringVar(&c.RaftLog, "raft-log", "memory", "where stores keep the Raft log: memory or disk")
	f.StringVar(&c.WALSync, "wal-sync", "always", "`when` stores sync applied state: always, interval or never")
	f.StringSliceVar(&c.Protocols, "protocols", protocols.All(), "client protocols to test")
	f.Var(f.Lookup("protocols").Value, "doors", "alias of --protocols")
	f.DurationVar(&c.HealthWithin, "health-within", 10*time.Second, "how soon cluster health must name a broken link, a hung process or an outage")
	f.Uint64Var(&c.Seed, "seed", 0, "random seed for faults, calls and the stores' workers; timing is not reproducible (default random)")
	return root
}

// binDir returns the directory of this binary, where the project's other binaries are expected too.
func binDir() string {
	path, err := os.Executable()
	if err != nil {
		return "bin"
	}
	return filepath.Dir(path)
}
