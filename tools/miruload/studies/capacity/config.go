package capacity

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Study declares the command `miruload capacity`.
func Study(r *runner.Runner) runner.Study {
	s := &study{Runner: r}
	return runner.Study{
		Name:  "capacity",
		Short: "Show how the rates of puts, gets, transfers and a restore grow with the stores",
		Long: `Starts clusters of several sizes, with routers, shards and callers in proportion.

On one machine, cgroups hold each process to the same share of a core. Where none
can be made, only the bound that follows from the busiest process's CPU counts.

With --hosts, each store gets a machine that ssh reaches without a prompt. Miruvor
must be installed there. The daemons listen without TLS or users on the address
that ssh connects to. They are killed, and their data is removed, when the
connection closes. The load comes from this machine.`,
		Example: "  miruload capacity --stores 3,6 --hosts db1,db2,db3,db4,db5,db6 --router-hosts app1,app2",
		Flags: func(f *runner.Flags) {
			runner.Numbers(f, &s.Stores, "stores", []int{3, 6, 9, 12}, "`numbers` of stores; ratios refer to the first").AtLeast(minStores).AtMost(maxStores)
			runner.Number(f, &s.StoresPerRouter, "stores-per-router", 3, "stores for which there is one router")
			runner.Number(f, &s.ShardsPerStore, "shards-per-store", 4, "shards for each store")
			runner.Number(f, &s.CallersPerStore, "callers-per-store", 256, "concurrent callers for each store")
			runner.Number(f, &s.KeysPerStore, "keys-per-store", 10_000, "keys for each store")
			runner.Number(f, &s.RestoreKeys, "restore-keys", 300_000, "keys that each cluster restores")
			runner.Number(f, &s.RestoreValueBytes, "restore-value-bytes", valueBytes, "`bytes` of each of their values").AtMost(1 << 20)
			f.Only("measure only these `loads`", loadNames)
			runner.Number(f, &s.Window, "window", 10*time.Second, "time of each measurement")
			runner.Number(f, &s.Rounds, "rounds", 3, "clusters of each size")
			f.BoolVar(&s.NoCgroups, "no-cgroups", false, "do not limit the CPU of the processes on this machine")
			f.StringArrayVar(&s.Layout.StoreFlags, "store-flag", nil, "further `flag` for each store; repeatable")
			f.StringArrayVar(&s.Layout.RouterFlags, "router-flag", nil, "further `flag` for each router; repeatable")

			ssh := &s.Layout.SSH
			f.StringSliceVar(&ssh.Hosts, "hosts", nil, "`machines` for the stores, as host or user@host; the first also runs the placement driver")
			f.StringSliceVar(&ssh.RouterHosts, "router-hosts", nil, "`machines` for the routers (default --hosts)")
			f.StringVar(&ssh.Config, "ssh-config", "", "configuration `file` of ssh (default the user's)")
			f.StringVar(&ssh.BinDir, "remote-bin-dir", "", "`directory` of the daemons on the machines (default their PATH); ~ and variables are expanded here")
			f.StringVar(&ssh.Dir, "remote-dir", "/var/tmp", "`directory` on a disk of the machines, for temporary data; ~ and variables are expanded here")
			f.IntVar(&ssh.PortBase, "port-base", 17400, "first of the ports on the machines: 4, and 2 for each store and 3 for each router")
			f.BoolVar(&ssh.Insecure, "insecure", false, "let the daemons listen on addresses that are not private")
		},
		Validate: s.validate,
		Run:      s.run,
	}
}

type study struct {
	*runner.Runner
	Stores                                           []int
	StoresPerRouter, ShardsPerStore, CallersPerStore int
	KeysPerStore                                     uint64
	RestoreKeys                                      uint64
	RestoreValueBytes                                int
	NoCgroups                                        bool
	// Layout has the daemons' flags and machines. The study fills in the numbers of stores, routers and shards for
	// each cluster size.
	Layout cluster.Layout

	sizes []*size
	// backup is the directory of the backup to restore.
	backup string
	// On a single machine, the benchmark normally limits each process's CPU with a cgroup. The field "unlimited" is
	// non-nil if those limits are turned off or unavailable, and gives the reason.
	unlimited error
	machines  []string
}

// loadNames lists the loads in the order of measurement. Gets come first, so that compactions caused by the other
// loads do not disturb them.
var loadNames = []string{"gets", "puts", "transfers", restoreLoad}

const (
	minStores = 3
	maxStores = 96
	// maxRouters is the most routers that one Go client connects to.
	maxRouters = 32

	keyBytes   = 16
	valueBytes = 100
	// callersPerTransfer scales down the concurrency for transfers. For every four clients that a measurement of puts
	// or gets uses, a measurement of transfers uses one. That is enough because each transfer makes several writes.
	callersPerTransfer = 4

	// serverCores lets the benchmark's largest cluster use 60 % of this machine's cores. The load generator needs
	// about 20 %. The rest stays idle, so that a server never waits for a free core, and is slowed only by its
	// cgroup's CPU limit.
	serverCores = 0.6
	// A measurement shows the cluster's capacity only if the servers' CPU is the bottleneck. So the busiest process
	// must use most of its CPU limit. The constant "saturated" is the required fraction.
	saturated = 0.85
)

func (s *study) validate() error {
	switch {
	case s.routers(slices.Max(s.Stores)) > maxRouters:
		return fmt.Errorf("a client connects to at most %d routers: raise --stores-per-router", maxRouters)
	case s.Layout.Remote():
		return s.Layout.SSH.Validate(slices.Max(s.Stores))
	case len(s.Layout.SSH.RouterHosts) > 0:
		return errors.New("--router-hosts needs --hosts")
	}
	return nil
}

func (s *study) routers(stores int) int { return (stores + s.StoresPerRouter - 1) / s.StoresPerRouter }

// coresPerProcess returns the CPU limit for one server process, in cores. It divides the servers' share of the
// machine equally among the stores and routers of the benchmark's largest cluster. The placement driver is not
// counted, because it is nearly idle.
func (s *study) coresPerProcess() float64 {
	most := slices.Max(s.Stores)
	return serverCores * float64(runtime.GOMAXPROCS(0)) / float64(most+s.routers(most))
}
