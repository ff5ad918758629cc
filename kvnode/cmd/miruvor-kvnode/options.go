package main

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/process/daemon"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/kvnode"
	"github.com/miruvor/miruvor/kvnode/quarantine"
	"github.com/miruvor/miruvor/kvnode/rocks"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

type options struct {
	config kvnode.Config
	rocks  rocks.Config
	node   *kvnode.Node // set by the start method

	capacityBytes uint64
}

func (o *options) start(c daemon.Common) (_ daemon.Runner, err error) {
	o.config.Log, o.config.TLS, o.config.MetricsReach = c.Log, c.TLS, c.MetricsReach
	if o.config.Capacity, err = kvnode.NewCapacity(o.capacityBytes, o.config.DataDir); err != nil {
		return nil, err
	}
	o.node, err = kvnode.New(o.config)
	return o.node, err
}

func (o *options) openEngine(dir string, metrics prometheus.Registerer) (engine.Engine, error) {
	if metrics == nil {
		return o.openKeptEngine(dir)
	}
	o.rocks.Dir, o.rocks.MaxFamilies = dir, o.config.MaxReplicas
	o.rocks.Log, o.rocks.Capacity = o.config.Log, o.config.Capacity
	o.rocks.Quarantine = quarantine.In(o.config.DataDir, o.config.Log)
	o.rocks.DataLower, o.rocks.DataUpper = keys.DataBounds(nil, nil)
	e, err := rocks.Open(o.rocks)
	if err != nil {
		return nil, err
	}
	return e, metrics.Register(e.Collector())
}

// openKeptEngine opens the old database that was set aside when a store was replaced, so that its data can be read.
// This second engine runs beside the store's own engine, with only enough memory for one scan.
func (o *options) openKeptEngine(dir string) (engine.Engine, error) {
	// Refuse an empty directory. RocksDB would otherwise create a new database in it.
	if files, _ := os.ReadDir(dir); len(files) == 0 {
		return nil, fmt.Errorf("%s is missing or empty", dir)
	}
	c := forOneScan(o.rocks)
	c.Dir, c.Quarantine = dir, quarantine.In(filepath.Dir(dir), o.config.Log)
	e, err := rocks.Open(c)
	if err != nil {
		return nil, err
	}
	return e, nil
}

func forOneScan(c rocks.Config) rocks.Config {
	c.BlockCacheBytes, c.HotBytes = 8<<20, 32<<20
	c.DBWriteBufferBytes, c.FamilyWriteBufferBytes = 16<<20, 4<<20
	c.NoCompactions, c.SpareFamilies, c.MaxOpenFiles = true, 1, 64
	return c
}

func (o *options) check(daemon.Common) error {
	if err := o.config.Check(); err != nil {
		return err
	}
	if _, err := kvnode.NewCapacity(o.capacityBytes, o.config.DataDir); err != nil {
		return err
	}
	r := o.rocks
	r.Dir, r.MaxFamilies = o.config.DataDir, o.config.MaxReplicas
	return r.Check()
}

// divide splits the total memory among the store's caches and buffers. If the user has set a size with a flag, that
// size stays unchanged.
func (o *options) divide(total memory.Size) memory.Plan {
	c, r := &o.config, &o.rocks
	s := memory.Store{
		BlockCache: memory.Size(r.BlockCacheBytes), ValueCache: memory.Size(r.HotBytes), Memtables: memory.Size(r.DBWriteBufferBytes),
		Log: memory.Size(c.RetainBytes), MinLog: memory.Size(c.Workers) * kvnode.WorkerLogBytes,
	}
	plan := s.Divide(total)
	r.BlockCacheBytes, r.HotBytes, r.DBWriteBufferBytes = uint64(s.BlockCache), uint64(s.ValueCache), uint64(s.Memtables)
	c.RetainBytes, c.RequestBytes = int64(s.Log), int64(s.Requests)
	c.CollectionCacheBytes = int(s.Collections)
	c.RecencyBytes = int(s.Recency)
	return plan
}

func (o *options) flags(f *pflag.FlagSet) {
	c := &o.config
	defaults := kvnode.DefaultConfig()
	f.StringVar(&c.DataDir, "data-dir", "", "`directory` of the data and the node's identity (required)")
	f.Uint64Var(&o.capacityBytes, "capacity", 0,
		"`bytes` of disk space for the files in --data-dir, at least 512 MiB; set it on a shared disk, or a tenth below a quota (default the whole file system)")
	f.StringVar(&c.Addr, "addr", defaults.Addr, "serve routers and other nodes on this `address`")
	f.StringVar(&c.AdvertiseAddr, "advertise-addr", "", "the `address` that other processes dial, if it is not --addr")
	f.StringVar(&c.MetricsAddr, "metrics-addr", defaults.MetricsAddr,
		"serve /metrics, /healthz, /readyz and /debug/pprof on this `address`; if not set, also on the host of --addr")
	f.StringSliceVar(&c.PDs, "pd", defaults.PDs, "`addresses` of the placement drivers, comma-separated")
	f.StringVar(&c.RaftLogDir, "raft-log-dir", "",
		"`directory` of the Raft log: on a tmpfs (default /dev/shm/miruvor-<uid>/<cluster>/<store>), "+
			"or on a disk if the cluster has raft.log=disk (default <data-dir>/raft)")
	f.String("router-config", "",
		"also run a router in this process, configured by the section router of this YAML `file`; "+
			"the two share --memory and fail together")
	f.Int64Var(&c.RetainBytes, "log-retain-bytes", 0,
		"`bytes` of log entries kept for followers to catch up from; "+
			"the log's files take up to twice as much and 64 MiB (default 1/16 of --memory, at most 256 MiB)")
	f.Int64Var(&c.SnapshotBytesPerSecond, "snapshot-bytes-per-second", defaults.SnapshotBytesPerSecond,
		"`bytes` per second for all outgoing snapshots, and for copying a shard that is split")
	f.BoolVar(&c.NoQuiesce, "no-sleep", false, "do not quiesce idle shards; use the same value on all nodes")
	f.DurationVar(&c.MaxClockSkew, "max-clock-skew", defaults.MaxClockSkew,
		"stop leading if the clock differs from the median of the reachable nodes by more than this `time`")
	o.clockFlags(f)
	f.DurationVar(&c.FeedRetain, "feed-retain", defaults.FeedRetain,
		"`time` for which shards keep their changes for watches, at most 64 MiB each; use the same value on all nodes")
	f.StringToStringVar(&c.Labels, "label", nil, "placement label, `name=value`, such as zone=a")
	f.BoolVar(&c.NoReadBoost, "no-read-boost", false, "do not raise GOMAXPROCS while reads or syncs wait for a slow disk, or scans fill the only core")
	f.IntVar(&c.Workers, "workers", 0, "`goroutines` that drive replicas (default half the cores, at most 8, and one per 8 MiB of --log-retain-bytes)")
	f.Uint64Var(&o.rocks.BlockCacheBytes, "block-cache-bytes", 0, "`bytes` of memory for blocks read from disk (default up to 1/4 of --memory)")
	f.Uint64Var(&o.rocks.HotBytes, "hot-bytes", 0, "`bytes` of memory for the read cache, at least 32 MiB (default 1/16 of --memory, at most 64 MiB)")
	f.Uint64Var(&o.rocks.DBWriteBufferBytes, "memtable-bytes", 0,
		"`bytes` of memtables at which RocksDB flushes, at least 32 MiB (default up to 1/8 of --memory until 1 GiB, then 1/64 until 4 GiB)")
	f.IntVar(&c.MaxReplicas, "max-replicas", 256, "`replicas` that this node hosts at most")
	f.BoolVar(&o.rocks.NoCompactions, "no-compactions", false, "do not compact table files, so that a store with a damaged one stays up while you save its data")
	f.Var(&c.CopiedRaftLog, "copied-raft-log",
		"`action` if a Raft log on disk is a copy with entries that the database lacks: "+
			"refuse to start, use it (only if it was copied after the store last ran), or discard it; "+
			"discard also lets a data directory that was refused as an old copy rejoin")
	f.StringVar(&c.RestoreAs, "restore-as", "",
		"make this data directory, a volume snapshot, part of a new cluster; "+
			"give all stores the same `name`, which no earlier restore has used; this cannot be undone")
}
