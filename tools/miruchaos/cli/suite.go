package cli

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// suites has the command lines that each make target of the same name runs.
var suites = map[string][]string{
	"bank": {
		"--bank --rounds $ROUNDS --splits --shards 2",
		"--bank --rounds $ROUNDS --in-order --faults cut-store,cut-router,hang,skew,skew",
		"--bank --rounds $ROUNDS --stores 5 --in-order --faults power-failure,power-cut,power-failure,torn-writes --wal-sync interval",
	},
	"backup-faults": {
		"--backups --rounds $ROUNDS --splits --shards 2",
		"--backups --rounds $ROUNDS --shards 3 --in-order --faults split,forced-recovery,power-failure,kill,move --wal-sync interval",
		"--rounds $ROUNDS --shards 3 --in-order --faults restore-etcd,blackout,restore-etcd,split",
	},
	"pipelines": {
		"--pipelines --rounds $ROUNDS --splits --shards 2",
		"--pipelines --rounds $ROUNDS --shards 4 --in-order --faults cut-store,cut-router,hang",
	},
	"queues": {
		"--queues --rounds $ROUNDS --splits --shards 2",
		"--queues --rounds $ROUNDS --splits --shards 2 --in-namespace",
		"--queues --rounds $ROUNDS --shards 4 --in-order --faults cut-store,cut-router,hang",
	},
	"combined-faults": {
		"--combined --rounds $ROUNDS --splits --shards 2 --in-order --faults partition,pause,power-cut,transfer,kill",
		"--combined --bank --rounds $ROUNDS --shards 3 --in-order --faults partition,pause,power-cut",
		"--combined --queues --in-namespace --rounds $ROUNDS --shards 2 --in-order --faults partition,pause",
		"--combined --pipelines --rounds $ROUNDS --shards 2 --in-order --faults partition,pause",
	},
	"split-faults": {
		"--splits --shards 1 --rounds $ROUNDS",
		"--splits --shards 1 --rounds $STORAGE_ROUNDS --in-order --faults power-cut,torn-writes",
		"--splits --shards 1 --rounds $STORAGE_ROUNDS --in-order --faults power-cut,torn-writes --raft-log disk --wal-sync interval",
	},
	"link-faults": {"--rounds $ROUNDS --in-order --faults cut-store,cut-router,hang"},
	"power-cuts": {
		"--rounds $STORAGE_ROUNDS --in-order --faults lost-disk --reboots",
		// With more shards, a follower's store syncs all the time for those that it leads, which can hide a missing sync.
		"--rounds $STORAGE_ROUNDS --in-order --faults lost-disk --reboots --shards 1",
		"--rounds $STORAGE_ROUNDS --in-order --faults late-store --reboots",
		"--rounds $STORAGE_ROUNDS --in-order --faults power-cut,torn-writes,log-gap",
		"--rounds $STORAGE_ROUNDS --in-order --faults power-cut,torn-writes,log-gap --raft-log disk --wal-sync interval",
		"--rounds $STORAGE_ROUNDS --in-order --faults power-cut,torn-writes,log-gap --wal-sync interval",
		"--rounds $STORAGE_ROUNDS --changes",
	},
	"disk-faults": {"--rounds $STORAGE_ROUNDS --in-order --faults disk-fills,disk-full,log-vanishes,damaged-table"},
	"dist-test":   {"--raft-log disk --shards 4 --rounds 4 --health-within 30s --in-order --faults kill,split,machine,blackout"},
}

func newSuite(began *bool) *cobra.Command {
	names := slices.Sorted(maps.Keys(suites))
	cmd := &cobra.Command{
		Use:       "suite " + strings.Join(names, "|"),
		Short:     "Run the tests of a named suite in turn, until one fails",
		ValidArgs: names,
		Args:      cobra.MatchAll(cobra.ExactArgs(1), cobra.OnlyValidArgs),
	}
	bin := cmd.Flags().String("bin", binDir(), "`directory` of the binaries")
	rounds := cmd.Flags().Int("rounds", 30, "`number` of faults in each test")
	storageRounds := cmd.Flags().Int("storage-rounds", 20, "`number` of faults in each test of storage alone")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		numbers := strings.NewReplacer("$ROUNDS", fmt.Sprint(*rounds), "$STORAGE_ROUNDS", fmt.Sprint(*storageRounds))
		for _, line := range suites[args[0]] {
			line = numbers.Replace(line)
			cmd.Println("miruchaos", line)
			*began = false
			test := newRoot(began)
			test.SilenceErrors, test.SilenceUsage = true, true
			test.SetOut(cmd.OutOrStdout())
			test.SetArgs(append(strings.Fields(line), "--bin", *bin))
			if err := test.ExecuteContext(cmd.Context()); err != nil {
				return err
			}
		}
		return nil
	}
	return cmd
}
