package playground

import (
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/miruvor/miruvor/internal/process/memory"
)

// Config says what to run. The zero value, with BinDir and Out, is what
// `miructl playground` runs.
type Config struct {
	// Stores is how many storage nodes run. Default 3; 1 to 40.
	Stores int
	// Shards is how many shards a new cluster is made with. Default 16.
	Shards int
	// RaftLog of a new cluster: memory or disk. Default memory.
	RaftLog string
	// ReadsLease makes the leaders of a new cluster serve reads under leases.
	ReadsLease bool
	// Combined runs a router in the process of each store, and no separate one.
	Combined bool
	// Memory is divided among the processes. Default: enough for 1 GiB per store, or what is
	// available.
	Memory memory.Size
	// StoreFlags and RouterFlags are passed to these daemons after the playground's own.
	StoreFlags, RouterFlags []string
	// DataDir keeps data, logs and pid files between runs. Default
	// data/playground; with Ephemeral a new temporary directory.
	DataDir string
	// PortBase moves all ports together. Default 7400, the router's.
	PortBase int
	// Listen is the IP address of the router's ports for clients. Default 127.0.0.1. All other ports
	// stay on loopback. Any other address needs AdminPassword or NoPassword.
	Listen netip.Addr
	// AdminPassword, if not empty, becomes the password of the users admin and default, and enables authentication.
	AdminPassword string
	// NoPassword allows other machines to reach the cluster without authentication.
	NoPassword bool
	// Ephemeral takes free ports and removes the data at the end.
	Ephemeral bool
	// Restart starts a process again when it ends.
	Restart bool
	// ReadyFile is written when the cluster is ready, removed at the end.
	// Empty means none.
	ReadyFile string
	// BinDir holds the daemons' binaries. Required.
	BinDir string
	// StartTimeout is how long the start may go without a further shard getting a leader. The default is 60 s plus
	// half a second for each shard, because a store creates its replicas one by one.
	StartTimeout time.Duration
	// Out receives progress messages. Required.
	Out io.Writer
}

const (
	loopback        = "127.0.0.1"
	defaultPortBase = 7400
	maxStores       = 40
	maxShards       = 4096
	// maxReplicas bounds the replicas on each store of a new cluster. So many take about ten minutes to create.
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
