package playground

import (
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/proto/metapb"
)

// Config configures a playground. If only the fields BinDir and Out are set, the result is the same as `miructl
// playground` without flags.
type Config struct {
	// Stores is how many storage nodes run. Default 3; 1 to 40.
	Stores int
	// Shards is how many shards a new cluster is made with. Default 16.
	Shards int
	// Durability is the mode of a new cluster: "default", "fast" or "disk".
	Durability string
	// RaftLog says where a new cluster keeps its Raft logs: "memory" or "disk". The default is "memory".
	RaftLog string
	// ReadsLease makes the leaders of a new cluster serve reads under leases.
	ReadsLease bool
	// Combined, if true, puts a router inside each store's process. There is then no separate router process.
	Combined bool
	// Memory is the total memory of all the playground's processes. The default gives each store 1 GiB, or less if
	// the machine is short of memory.
	Memory memory.Size
	// StoreFlags and RouterFlags are extra flags for the stores and the routers. They come after the flags that the
	// playground sets.
	StoreFlags, RouterFlags []string
	// DataDir is the directory in which the data, log files and pid files are kept between runs. The default is
	// data/playground. If the field Ephemeral is set, a new temporary directory is used instead.
	DataDir string
	// PortBase is the router's gRPC port, 7400 by default. All other ports are at fixed offsets from this port.
	PortBase int
	// Listen is the IP address of the router's ports for clients. The default is 127.0.0.1. All other ports stay on
	// loopback. An address that other machines can reach requires the field AdminPassword or NoPassword.
	Listen netip.Addr
	// AdminPassword, if not empty, enables authentication, and becomes the password of the users "admin" and
	// "default".
	AdminPassword string
	// NoPassword turns off a safety check. Normally the playground refuses to listen on a non-loopback address unless
	// AdminPassword is set.
	NoPassword bool
	// Ephemeral makes the playground use any free ports, and remove its data when it stops.
	Ephemeral bool
	// Restart makes the playground restart any daemon that exits.
	Restart bool
	// ReadyFile, if not empty, names a file that is written when the cluster is ready, and removed when the
	// playground stops.
	ReadyFile string
	// BinDir is the directory with the daemons' binaries. Required.
	BinDir string
	// StartTimeout is how long the startup may go without progress before it fails. Progress means that one more
	// shard has a leader. The default is 60 s plus half a second per shard, because the stores need time to create
	// the replicas.
	StartTimeout time.Duration
	// Out receives progress messages. Required.
	Out io.Writer
}

const (
	loopback        = "127.0.0.1"
	defaultPortBase = 7400
	maxStores       = 40
	maxShards       = 4096
	// maxReplicas bounds the replicas on each store of a new cluster. Creating that many replicas takes about ten
	// minutes.
	maxReplicas = 1024
	copies      = 3
	// A process is restarted at most maxRestarts times within restartWindow.
	maxRestarts   = 5
	restartWindow = time.Minute
)

func (c Config) withDefaults() Config {
	if c.Stores == 0 {
		c.Stores = 3
	}
	if c.Shards == 0 {
		c.Shards = 16
	}
	if c.Memory == 0 {
		available, _ := memory.Available()
		c.Memory = c.defaultMemory(available)
	}
	if c.PortBase == 0 {
		c.PortBase = defaultPortBase
	}
	if !c.Listen.IsValid() {
		c.Listen = netip.MustParseAddr(loopback)
	}
	if c.DataDir == "" {
		c.DataDir = filepath.Join("data", "playground")
	}
	if c.StartTimeout == 0 {
		c.StartTimeout = time.Minute + time.Duration(c.Shards)*time.Second/2
	}
	return c
}

func (c Config) validate() error {
	if _, err := metapb.DurabilityMode(c.Durability).Settings(); c.Durability != "" && err != nil {
		return fmt.Errorf("--durability %s: %w", c.Durability, err)
	}
	switch {
	case c.Stores < 1 || c.Stores > maxStores:
		return fmt.Errorf("--stores %d: choose 1 to %d", c.Stores, maxStores)
	case c.Shards < 1 || c.Shards > maxShards:
		return fmt.Errorf("--shards %d: choose 1 to %d", c.Shards, maxShards)
	case c.replicasPerStore() > maxReplicas && !c.reused():
		return fmt.Errorf("--shards %d needs %d replicas on each store, and more than %d take too long to create: choose at most %d shards, or --stores %d",
			c.Shards, c.replicasPerStore(), maxReplicas, maxReplicas*c.Stores/min(copies, c.Stores), share(c.Shards*copies, maxReplicas))
	case c.RaftLog != "" && c.RaftLog != "memory" && c.RaftLog != "disk":
		return fmt.Errorf("--raft-log %s: choose memory or disk", c.RaftLog)
	case c.Memory < c.minMemory():
		return fmt.Errorf("--memory %v: give at least %v, or fewer --stores", c.Memory, c.minMemory())
	case !c.Listen.IsLoopback() && c.AdminPassword == "" && !c.NoPassword:
		return fmt.Errorf("--listen %v lets other machines read, write and administer everything: "+
			"add --admin-password-file, or accept this with --no-password", c.Listen)
	case c.PortBase < 1024 || c.PortBase > 65535-1000:
		return fmt.Errorf("--port-base %d: choose 1024 to %d, the ports up to %d above it are used", c.PortBase, 65535-1000, storeOffset(maxStores+1)-1)
	}
	return nil
}

func (c Config) replicasPerStore() int { return share(c.Shards*min(copies, c.Stores), c.Stores) }

func (c Config) routers() int {
	if c.Combined {
		return c.Stores
	}
	return 1
}

func (c Config) processes() int {
	if c.Combined {
		return c.Stores + 1
	}
	return c.Stores + 2
}

// reused reports whether an earlier run has created the cluster.
func (c Config) reused() bool {
	_, err := os.Stat(filepath.Join(c.DataDir, "pd-1"))
	return err == nil && !c.Ephemeral
}

// directory makes the data directory and returns its full path.
func (c Config) directory() (string, error) {
	if c.Ephemeral {
		return os.MkdirTemp("", "miruvor-playground-")
	}
	dir, err := filepath.Abs(c.DataDir)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", fmt.Errorf("make the data directory: %w", err)
	}
	return dir, nil
}

// share divides and rounds up.
func share(total, parts int) int { return (total + parts - 1) / parts }
