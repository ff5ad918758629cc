package cli

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/studies/capacity"
)

func newCapacity() *cobra.Command {
	var c capacity.Config
	cmd := &cobra.Command{
		Use:   "capacity",
		Short: "Show how puts, gets and transfers per second grow with the stores",
		Long: `Starts clusters of several sizes, with routers, shards and callers in proportion.

On one machine, cgroups hold each process to the same share of a core. Where none
can be made, only the bound that follows from the busiest process's CPU counts.

With --hosts, each store gets a machine that ssh reaches without a prompt. Miruvor
must be installed there. The daemons listen without TLS or users on the address
that ssh connects to. They are killed, and their data is removed, when the
connection closes. The load comes from this machine.`,
		Example: "  miruload capacity --stores 3,6 --hosts db1,db2,db3,db4,db5,db6 --router-hosts app1,app2",
		Args:    cobra.MatchAll(cobra.NoArgs, func(*cobra.Command, []string) error { return c.Validate() }),
	}
	studyCommand(cmd, func(ctx context.Context, env studyEnv) (*result.Study, error) {
		c.Runner = env.Runner
		return capacity.Run(ctx, c)
	})
	s := cmd.Flags()
	s.IntSliceVar(&c.Stores, "stores", []int{3, 6, 9, 12}, "`numbers` of stores; ratios refer to the first")
	s.IntVar(&c.StoresPerRouter, "stores-per-router", 3, "stores for which there is one router")
	s.IntVar(&c.ShardsPerStore, "shards-per-store", 4, "shards for each store")
	s.IntVar(&c.CallersPerStore, "callers-per-store", 256, "concurrent callers for each store")
	s.Uint64Var(&c.KeysPerStore, "keys-per-store", 10_000, "keys for each store")
	s.StringSliceVar((*[]string)(&c.Only), "only", nil, "measure only these `loads`: "+strings.Join(capacity.Loads, ", "))
	s.DurationVar(&c.Window, "window", 10*time.Second, "time of each measurement")
	s.IntVar(&c.Rounds, "rounds", 3, "clusters of each size")
	s.BoolVar(&c.NoCgroups, "no-cgroups", false, "do not limit the CPU of the processes on this machine")
	s.StringArrayVar(&c.Layout.StoreFlags, "store-flag", nil, "further `flag` for each store; repeatable")
	s.StringArrayVar(&c.Layout.RouterFlags, "router-flag", nil, "further `flag` for each router; repeatable")

	ssh := &c.Layout.SSH
	s.StringSliceVar(&ssh.Hosts, "hosts", nil, "`machines` for the stores, as host or user@host; the first also runs the placement driver")
	s.StringSliceVar(&ssh.RouterHosts, "router-hosts", nil, "`machines` for the routers (default --hosts)")
	s.StringVar(&ssh.Config, "ssh-config", "", "configuration `file` of ssh (default the user's)")
	s.StringVar(&ssh.BinDir, "remote-bin-dir", "", "`directory` of the daemons on the machines (default their PATH); ~ and variables are expanded here")
	s.StringVar(&ssh.Dir, "remote-dir", "/var/tmp", "`directory` on a disk of the machines, for temporary data; ~ and variables are expanded here")
	s.IntVar(&ssh.PortBase, "port-base", 17400, "first of the ports on the machines: 4, and 2 for each store and 3 for each router")
	s.BoolVar(&ssh.Insecure, "insecure", false, "let the daemons listen on addresses that are not private")
	return cmd
}
