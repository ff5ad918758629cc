package main

import (
	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/pd"
)

func flags(f *pflag.FlagSet, c *pd.Config) {
	defaults := pd.DefaultConfig()
	f.StringVar(&c.Name, "name", defaults.Name, "`name` among the placement drivers; a number at its end chooses the ports")
	f.StringVar(&c.DataDir, "data-dir", "", "`directory` of the embedded etcd (default data/<name>)")
	f.StringVar(&c.Addr, "addr", "", "serve on this `address` (default 127.0.0.1:7510 for number 1, 7520 for 2, ...)")
	f.StringVar(&c.AdvertiseAddr, "advertise-addr", "", "`address` that other processes connect to (default --addr)")
	f.StringVar(&c.EtcdClientAddr, "etcd-client-addr", "", "`address` of the embedded etcd, for --join (default --addr + 1)")
	f.StringVar(&c.EtcdPeerAddr, "etcd-peer-addr", "", "`address` for the other members of the embedded etcd (default --addr + 2)")
	f.StringVar(&c.MetricsAddr, "metrics-addr", "",
		"serve /metrics, /healthz, /readyz and /debug/pprof on this `address` (default --addr + 3, and that port on 127.0.0.1)")
	f.StringVar(&c.InitialCluster, "initial-cluster", "", "all placement drivers, `name=address` of their --etcd-peer-addr, with commas between; "+
		"with an empty directory, this one joins them if they serve (default: this one alone)")
	f.StringSliceVar(&c.Join, "join", nil,
		"etcd client `addresses` of running placement drivers to join; needs an empty directory, and replaces a dead driver of the same name")
	f.BoolVar(&c.Alone, "alone", false, "remove all other placement drivers, which must be permanently lost; applies once, until a start without this flag")
	f.StringSliceVar(&c.EtcdEndpoints, "etcd-endpoints", nil, "use the etcd at these `addresses` instead of an embedded one")
	f.StringVar(&c.Durability, "durability", "", "the `mode` of a new cluster: default (a majority syncs each write), "+
		"fast (a power failure can lose the last writes) or disk (Raft logs on disk); miructl cluster durability changes it later")
	f.StringVar(&c.RaftLog, "raft-log", "", "`where` the stores of a new cluster keep the Raft log: "+
		"memory (default) or disk; --durability sets this too")
	f.StringVar(&c.WALSync, "wal-sync", "", "`when` the stores of a new cluster sync applied writes: always (before they respond), "+
		"interval or never (default always, but interval with --raft-log=disk); --durability sets this too")
	f.DurationVar(&c.WALSyncInterval, "wal-sync-interval", 0, "`time` between syncs of --wal-sync=interval (default 200ms)")
	f.BoolVar(&c.ReadsLease, "reads-lease", false, "leaders serve reads under leases, without a quorum check: faster, but assumes bounded clock drift")
	f.StringVar(&c.AdminPasswordFile, "admin-password-file", "",
		"a new cluster requires authentication, and its user admin has the password in this `file`; a missing file gets a random one")
	f.StringVar(&c.AuditLog, "audit-log", "", "append administrative actions and refusals to this `file` (default: the log)")
	f.IntVar(&c.InitialStores, "initial-stores", defaults.InitialStores, "`stores` that must run before the initial shards are created")
	f.IntVar(&c.Shards, "shards", 0, "`number` of initial shards; they can be split later, but not merged (default 4 per initial store, at least 16)")
}
