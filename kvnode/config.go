package kvnode

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/process/telemetry"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/kvnode/snapshot"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/shard/engine"
)

// Config configures a storage node.
type Config struct {
	// DataDir holds the engine's files, which include the node's identity. Required.
	DataDir string
	// Capacity limits the size of the files in DataDir. See [NewCapacity]. By default the store has the whole file system.
	Capacity *diskspace.Capacity
	// Addr is where routers and other stores reach the node. Default
	// 127.0.0.1:7610; port 0 takes a free one.
	Addr string
	// AdvertiseAddr is the address that other processes dial. Default Addr.
	AdvertiseAddr string
	// MetricsAddr serves /metrics, /healthz, /readyz and pprof. Default
	// 127.0.0.1:7611.
	MetricsAddr string
	// MetricsReach says from where metrics and profiles can be read.
	MetricsReach telemetry.Reach
	// PDs are the placement drivers. Default 127.0.0.1:7510.
	PDs []string
	// RaftLogDir is the directory of the Raft log. With raft.log=memory, each store defaults to its own directory
	// under /dev/shm, which survives a process crash. With raft.log=disk, the default is DataDir/raft.
	//
	// If the cluster was created with raft.log=disk, a RaftLogDir on a tmpfs makes the start fail. If the cluster
	// switched to raft.log=disk later, the store ignores a RaftLogDir on a tmpfs and uses the default.
	RaftLogDir string
	// logSuffix is appended to the default RaftLogDir if DataDir is a clone, so that clone and original do not share
	// a log. The node sets this field when it starts.
	logSuffix string
	// CopiedRaftLog says what the store does at startup if its Raft log files were copied, for example from a backup.
	// Copied files may lack the latest entries and votes. The setting applies only to a log on disk.
	CopiedRaftLog segment.CopyPolicy
	// RestoreAs names a new cluster that is being restored from volume snapshots. The store keeps its data, but takes
	// a new cluster ID that is derived from this name. The setting has no effect if the data directory is empty or
	// already has that ID.
	RestoreAs string
	// RetainBytes bounds the log entries that are kept for followers to catch up from. The daemon derives this limit
	// from --memory (internal/process/memory/plans.go). Zero means 256 MiB. The files in RaftLogDir take up to twice
	// this limit plus 64 MiB.
	RetainBytes int64
	// RequestBytes limits the memory of unanswered requests. Replies that are being built or await sending have a
	// separate limit of the same size. The daemon derives the size from --memory. Zero means 256 MiB.
	RequestBytes int64
	// CollectionCacheBytes limits the memory for caching parts of collections. The cached parts speed up further writes
	// to the same collections. The daemon derives the limit from --memory.
	CollectionCacheBytes int
	// RecencyBytes is the size of the table that tracks recently used keys for eviction (see store.Config). The
	// daemon derives the size from --memory.
	RecencyBytes int
	// SnapshotBytesPerSecond limits the total rate of the store's outgoing snapshots. Copying data for shard splits
	// has a separate limit of the same size. Default 64 MiB.
	SnapshotBytesPerSecond int64
	// NoQuiesce disables the quiescing of idle groups. All nodes of a cluster should agree.
	NoQuiesce bool
	// NoReadBoost keeps the store from raising GOMAXPROCS while reads or syncs wait for the disk (see package
	// iowait).
	NoReadBoost bool
	// MaxClockSkew is how far this node's clock may differ from the median clock of the reachable nodes, before this
	// node stops leading. Default 500 ms.
	MaxClockSkew time.Duration
	// Now replaces the wall clock of the shards, for tests.
	Now func() time.Time
	// Suspended simulates suspensions of the machine, for tests. See [store.Config].
	Suspended func() time.Duration
	// OSBoot replaces the boot ID of the operating system, for tests.
	OSBoot string
	// Listen and Dial replace TCP, for the simulator.
	Listen listen.Func
	Dial   dial.Func
	// FeedRetain is how long changes are kept for watches. Default 10 min.
	FeedRetain time.Duration
	// Labels describe the node's location for the placement of replicas, such as zone=a.
	Labels map[string]string
	TLS    tlsconfig.Files

	// OpenEngine opens the engine in a directory. Required. The node also calls it, with nil metrics, for an old
	// database that was set aside when a store was replaced. Such an engine is only read, and must take little
	// memory.
	OpenEngine func(dir string, metrics prometheus.Registerer) (engine.Engine, error)
	// OwnsProcess says that the process has no other node, and that the disk is a real one. The node then tells a lack of
	// CPU from a slow disk by the state of the process's threads.
	OwnsProcess bool
	// MaxReplicas is how many replicas the engine can hold. Unless it is zero, the number is reported to the
	// placement driver.
	MaxReplicas int
	// Workers is the number of goroutines that run Raft for the replicas. Readers is the number of goroutines that
	// serve reads.
	Workers, Readers int
	// StopTimeout bounds a graceful stop. Leader transfers may take half of this time. Default 4 s.
	StopTimeout time.Duration

	Log     *slog.Logger
	Metrics *prometheus.Registry
}

// DefaultConfig returns the values that unset fields get. The flags take their defaults from it.
func DefaultConfig() Config { return Config{}.withDefaults() }

func (c Config) withDefaults() Config {
	c.Addr = cmp.Or(c.Addr, "127.0.0.1:7610")
	c.MetricsAddr = cmp.Or(c.MetricsAddr, "127.0.0.1:7611")
	if len(c.PDs) == 0 {
		c.PDs = []string{"127.0.0.1:7510"}
	}
	c.RetainBytes = cmp.Or(c.RetainBytes, 256<<20)
	c.RequestBytes = cmp.Or(c.RequestBytes, 256<<20)
	c.StopTimeout = cmp.Or(c.StopTimeout, 4*time.Second)
	c.SnapshotBytesPerSecond = cmp.Or(c.SnapshotBytesPerSecond, snapshot.DefaultBytesPerSecond)
	c.MaxClockSkew = cmp.Or(c.MaxClockSkew, store.DefaultMaxClockSkew)
	c.FeedRetain = cmp.Or(c.FeedRetain, store.DefaultFeedRetain)
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.Metrics == nil {
		c.Metrics = prometheus.NewRegistry()
	}
	return c
}

// Check validates the settings as a start would, but opens no file or port. It returns the first error.
func (c Config) Check() error {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return err
	}
	return listen.CheckAdvertised(c.Addr, c.AdvertiseAddr)
}

func (c Config) validate() error {
	if c.RestoreAs != "" && c.CopiedRaftLog == segment.UseCopies {
		return errors.New("--restore-as discards the Raft log: remove --copied-raft-log=use")
	}
	switch {
	case c.DataDir == "":
		return errors.New("no data directory given: set --data-dir")
	case c.OpenEngine == nil:
		return errors.New("kvnode: no engine")
	case c.RetainBytes < 8<<20 || c.RetainBytes > 960<<20:
		return fmt.Errorf("--log-retain-bytes is %d: it must lie between 8 MiB and 960 MiB", c.RetainBytes)
	case c.Workers > segment.MaxWorkers(c.segmentBytes()):
		return fmt.Errorf("--workers is %d: the Raft log has room for the files of %d", c.Workers, segment.MaxWorkers(c.segmentBytes()))
	case c.MaxClockSkew < 10*time.Millisecond:
		return fmt.Errorf("--max-clock-skew is %v: it must be at least 10ms", c.MaxClockSkew)
	// A watch that has had no events may resume from a position that is 20 s old. So require at least a minute.
	case c.FeedRetain < time.Minute:
		return fmt.Errorf("--feed-retain is %v: it must be at least 1m", c.FeedRetain)
	case c.SnapshotBytesPerSecond < 1<<20:
		return fmt.Errorf("--snapshot-bytes-per-second is %d: it must be at least 1 MiB", c.SnapshotBytesPerSecond)
	}
	for name := range c.Labels {
		if strings.TrimSpace(name) == "" {
			return errors.New("--label has an empty name: write name=value")
		}
	}
	return nil
}

// segmentBytes returns how many bytes the Raft log's files may take.
func (c *Config) segmentBytes() int64 { return int64(memory.LogFiles(memory.Size(c.RetainBytes))) }

// restoredCluster returns the ID of the new cluster that stores form when they are restored from volume snapshots.
// The ID is a hash of RestoreAs, so all stores agree on it without a placement driver. It is 0 if RestoreAs is empty.
func (c Config) restoredCluster() ident.ClusterID {
	if c.RestoreAs == "" {
		return 0
	}
	sum := sha256.Sum256([]byte(c.RestoreAs))
	return ident.ClusterID(binary.BigEndian.Uint64(sum[:]) | 1)
}
