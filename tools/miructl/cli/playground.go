package cli

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/text/input"
	"github.com/miruvor/miruvor/tools/miructl/playground"
)

func newPlayground() *cobra.Command {
	var c playground.Config
	var total input.Memory
	var password newPassword
	cmd := &cobra.Command{
		Use:   "playground",
		Short: "Run a whole cluster on this machine",
		Long: `Run a whole cluster on this machine: a placement driver, stores and a router,
from the binaries beside miructl. Ctrl-C stops it within 5 seconds, a second
Ctrl-C at once. Data is kept between runs in --data-dir, or in
~/.local/state/miruvor/playground if its default cannot be written.

Without --restart, a process that dies is not started again; the playground prints
the command that does. Processes started that way are stopped with the rest.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			self, err := os.Executable()
			if err != nil {
				return fmt.Errorf("find the directory of the binaries: %w", err)
			}
			c.BinDir = filepath.Dir(self)
			if password.file != "" {
				if c.AdminPassword, err = password.read(cmd); err != nil {
					return fmt.Errorf("--admin-password-file: %w", err)
				}
			}
			if !c.Ephemeral && !cmd.Flags().Changed("data-dir") {
				c.DataDir = usableDataDir(c.DataDir)
			}
			available, _ := memory.Available()
			c.Memory = total.Of(available)
			unsetDaemonVariables()
			c.Out = cmd.OutOrStdout()
			return runPlayground(cmd.Context(), c)
		},
	}
	addPlaygroundFlags(cmd, &c)
	cmd.Flags().Var(&total, "memory", "memory of all processes together, such as 2GiB or 50% (default enough for 1GiB per store, or what is available)")
	cmd.Flags().StringVar(&password.file, "admin-password-file", "",
		"enable authentication, and give the administrators admin and default the password in this `file`, - for standard input")
	cmd.MarkFlagsMutuallyExclusive("admin-password-file", "no-password")
	return cmd
}

func addPlaygroundFlags(cmd *cobra.Command, c *playground.Config) {
	flags := cmd.Flags()
	flags.IntVar(&c.Stores, "stores", 3, "storage nodes")
	flags.IntVar(&c.Shards, "shards", 16, "shards of a new cluster, at most 1024 for every three stores")
	addDurabilityFlags(cmd, &c.Durability, &c.RaftLog)
	flags.BoolVar(&c.ReadsLease, "reads-lease", false, "enable lease reads in a new cluster")
	flags.BoolVar(&c.Combined, "combined", false, "run a router in the process of each store, in place of the separate one")
	flags.StringVar(&c.DataDir, "data-dir", filepath.Join("data", "playground"), "`directory` of the data and logs")
	flags.IntVar(&c.PortBase, "port-base", 7400, "the router's port; all other ports are relative to it")
	flags.TextVar(&c.Listen, "listen", netip.MustParseAddr("127.0.0.1"), "IP `address` of the ports for gRPC, Redis and HTTP; 0.0.0.0 for all")
	flags.BoolVar(&c.NoPassword, "no-password", false, "let everyone who reaches --listen read, write and administer everything")
	flags.BoolVar(&c.Ephemeral, "ephemeral", false, "use a temporary directory and free ports, remove all at the end")
	flags.BoolVar(&c.Restart, "restart", false, "restart a process that dies, and exit if one keeps dying")
	flags.StringVar(&c.ReadyFile, "ready-file", "", "write addresses and pids to this `file` (JSON) when ready")
	flags.StringArrayVar(&c.StoreFlags, "store-flag", nil, "further `flag` for each store, such as --feed-retain=1m; repeatable")
	flags.StringArrayVar(&c.RouterFlags, "router-flag", nil, "further `flag` for the router, such as --max-watches=10000; repeatable")
	cmd.MarkFlagsMutuallyExclusive("ephemeral", "data-dir")
	cmd.MarkFlagsMutuallyExclusive("ephemeral", "port-base")
}

// runPlayground runs a local cluster until ctx ends. The first SIGINT, SIGTERM or SIGHUP stops the daemons
// gracefully. A further SIGINT or SIGTERM kills them.
func runPlayground(ctx context.Context, c playground.Config) error {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGHUP)
	defer stop()
	p, err := playground.New(c)
	if err != nil {
		return err
	}
	err = p.Run(ctx)

	patience, done := untilSecondSignal()
	defer done()
	p.Stop(patience)
	return err
}

// untilSecondSignal is called after a first signal, and returns a context that ends at the next signal. Signals in
// the first 300 ms are ignored, because timeout(1) and some shells send the first signal twice: to the process and to
// its group.
func untilSecondSignal() (context.Context, context.CancelFunc) {
	const moment = 300 * time.Millisecond
	ctx, cancel := context.WithCancel(context.Background())
	signals := make(chan os.Signal, 1)
	timer := time.AfterFunc(moment, func() { signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM) })
	go func() {
		select {
		case <-signals:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, func() {
		timer.Stop()
		signal.Stop(signals)
		cancel()
	}
}
