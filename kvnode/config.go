package kvnode

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/tlsconfig"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/shard/engine"
)

// Config is what a storage node is told at its start.
type Config struct {
	// DataDir holds the engine and with it the node's identity. Required.
	DataDir string
	// Addr is where routers and other stores reach the node. Default
	// 127.0.0.1:7610; port 0 takes a free one.
	Addr string
	// AdvertiseAddr is what others are told to call. Default Addr.
	AdvertiseAddr string
	// MetricsAddr serves /metrics, /healthz, /readyz and pprof. Default
	// 127.0.0.1:7611.
	MetricsAddr string
	// PDs are the placement drivers. Default 127.0.0.1:7510.
	PDs []string
	// RaftLogDir is where the Raft log lies. If the cluster keeps it in memory,
	// the default is in /dev/shm, by user, cluster and store: memory that
	// outlives the process is what makes a process crash a plain restart. If it
	// keeps it on a disk, the default is DataDir/raft, and a place in memory is
	// refused.
	RaftLogDir string
	// RetainBytes bounds the log entries kept for followers to catch up from:
	// 256 MiB. The files in RaftLogDir take up to twice as much and 64 MiB.
	RetainBytes int64
	// SnapshotBytesPerSecond bounds what is sent to followers that need a whole
	// state: 64 MiB.
	SnapshotBytesPerSecond int64
	// NoSleep keeps replicas awake though nobody uses their groups. All nodes of
	// a cluster should agree.
	NoSleep bool
	// NoReadBoost leaves GOMAXPROCS unchanged while reads wait for the disk.
	NoReadBoost bool
	// MaxClockSkew is how far the node's clock may be from the median of those
	// that it hears for it to lead: 500 ms.
	MaxClockSkew time.Duration
	// Labels place the node, such as zone=a.
	Labels map[string]string
	TLS    tlsconfig.Files

	// OpenEngine opens the engine in a directory. Required.
	OpenEngine func(dir string, metrics prometheus.Registerer) (engine.Engine, error)
	// MaxReplicas is how many the engine has room for, as the placement drivers
	// are told. Zero tells them nothing.
	MaxReplicas int
	// Workers, Readers: see store.Config.
	Workers, Readers int
	// StopTimeout bounds a graceful stop, half of it the giving away of
	// leaderships: 4 s.
	StopTimeout time.Duration

	Log     *slog.Logger
	Metrics *prometheus.Registry
}

func (c Config) withDefaults() Config {
	if c.Addr == "" {
		c.Addr = "127.0.0.1:7610"
	}
	if c.MetricsAddr == "" {
		c.MetricsAddr = "127.0.0.1:7611"
	}
	if len(c.PDs) == 0 {
		c.PDs = []string{"127.0.0.1:7510"}
	}
	if c.RetainBytes == 0 {
		c.RetainBytes = 256 << 20
	}
	if c.StopTimeout == 0 {
		c.StopTimeout = 4 * time.Second
	}
	if c.SnapshotBytesPerSecond == 0 {
		c.SnapshotBytesPerSecond = 64 << 20
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.Metrics == nil {
		c.Metrics = prometheus.NewRegistry()
	}
	return c
}

func (c Config) validate() error {
	switch {
	case c.DataDir == "":
		return errors.New("no data directory given: set --data-dir")
	case c.OpenEngine == nil:
		return errors.New("kvnode: no engine")
	case c.RetainBytes < 8<<20 || c.RetainBytes > 960<<20:
		return fmt.Errorf("--log-retain-bytes is %d: it must lie between 8 MiB and 960 MiB", c.RetainBytes)
	case c.MaxClockSkew != 0 && c.MaxClockSkew < 10*time.Millisecond:
		return fmt.Errorf("--max-clock-skew is %v: it must be at least 10ms", c.MaxClockSkew)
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

func (c *Config) raftLogDir(disk bool, cluster ident.ClusterID, store ident.StoreID) string {
	switch {
	case c.RaftLogDir != "":
		return c.RaftLogDir
	case disk:
		return filepath.Join(c.DataDir, "raft")
	}
	return segment.DefaultPath(cluster, store)
}

// segmentBytes is the room for the log's files: what is retained, as much
// again for what old files still hold of it, and slack.
func (c *Config) segmentBytes() int64 { return 2*c.RetainBytes + 64<<20 }
