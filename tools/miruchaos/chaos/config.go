package chaos

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/tools/miruchaos/protocols"
)

// Config describes a chaos test: its cluster, its workload and the faults to inject.
type Config struct {
	BinDir         string // the directory with the binaries of the daemons and miruchaos
	Stores, Shards int
	Rounds         int
	Faults         []string
	InOrder        bool // the faults run in the listed order instead of at random
	Splits         bool // the test also splits shards during every fault
	Combined       bool // each store process also runs a router, and read leases are on
	Bank           bool // the workload is money transfers across shards
	Queues         bool // the workload is Redis queues and a large hash
	InNamespace    bool // the queues' keys are in a namespace of one shard
	Pipelines      bool // the workload checks the order of pipelined Redis commands
	Backups        bool // the workload tests a continuous backup and a standby cluster
	// Changes selects a test that cuts the power while the durability settings change. That test does not use Faults.
	Changes bool
	// Reboots gives a store's machine a new boot ID at each power cut. That needs a special build of the store.
	Reboots bool
	// TxnSyncOff turns the setting txn.sync off. A power failure can then leave a transaction partly applied.
	TxnSyncOff   bool
	RaftLog      string        // where stores keep their Raft logs: "memory" or "disk"
	WALSync      string        // when stores sync applied writes: "always", "interval" or "never"
	Protocols    []string      // the protocols that the workload's clients use
	HealthWithin time.Duration // how soon the cluster's status must report a fault or an outage
	Seed         uint64
	Out          io.Writer // receives a line of progress for each fault

	// etcd opens the routers' ports for etcd's API. Run sets it.
	etcd bool
	// storeFlags, if set, are command-line flags for the stores. Without them, the stores get a small Raft log and a
	// random number of workers.
	storeFlags []string
	// logRoot, if set, is the directory for the stores' in-memory Raft logs.
	logRoot string
	// storesOnFUSE forces the stores onto the test's FUSE file system, which can inject disk faults. By default, they
	// use that file system only if one of Config.Faults needs it.
	storesOnFUSE bool
	// loopBytes, if set, gives each store and the placement driver an ext4 disk of that size, on a loop device.
	loopBytes uint64
	// plainData keeps the stores' data directories on the ordinary file system, even if their Raft logs are on the
	// test's FUSE file system. That saves CPU.
	plainData bool
}

// Validate returns an error for the first invalid setting.
func (c *Config) Validate() error {
	switch {
	case c.Rounds < 1:
		return fmt.Errorf("--rounds %d: at least one", c.Rounds)
	case c.Stores < 1 || c.Shards < 1:
		return fmt.Errorf("--stores %d, --shards %d: at least one of each", c.Stores, c.Shards)
	}
	err := cmp.Or(
		among("--faults", c.Faults, AllFaults()),
		among("--protocols", c.Protocols, protocols.All()),
		among("--raft-log", []string{c.RaftLog}, []string{"memory", "disk"}),
		among("--wal-sync", []string{c.WALSync}, []string{"always", "interval", "never"}),
	)
	switch {
	case err != nil:
		return err
	case c.has(ofPower) && c.Stores < 3 && !c.survivesAnyPowerCut():
		return errors.New("a power cut may lose writes in this cluster: use at least 3 stores, --raft-log=disk or --wal-sync=always")
	case c.Bank && c.Queues, c.Pipelines && (c.Bank || c.Queues):
		return errors.New("--bank, --queues and --pipelines are different workloads: choose one")
	case c.Backups && (c.Bank || c.Queues || c.Pipelines):
		return errors.New("--backups is a workload of its own: choose one")
	case c.Changes && (c.Bank || c.Queues || c.Pipelines || c.Backups || c.Splits):
		return errors.New("--changes is a workload of its own: choose one")
	case c.Changes && (c.RaftLog != "memory" || c.WALSync != "always"):
		return errors.New("--changes begins with the default durability: leave out --raft-log and --wal-sync")
	case c.Combined && (c.Backups || c.Changes):
		return errors.New("--backups and --changes use separate routers only: leave out --combined")
	case c.Combined && (slices.Contains(c.Faults, "cut-store") || slices.Contains(c.Faults, "hang")):
		return errors.New("--faults cut-store and hang expect health to blame no router: with --combined, use partition and pause")
	case c.InNamespace && !c.Queues:
		return errors.New("--in-namespace is only for the queues: add --queues")
	case c.Backups && c.has(ofClocks):
		return errors.New("--faults skew moves the expiries that --backups checks: use --bank")
	case slices.Contains(c.Faults, "forced-recovery") && (!c.Backups || c.Splits || c.Stores != replicas || c.survivesAnyPowerCut()):
		return errors.New("--faults forced-recovery needs --backups, 3 stores and --wal-sync=interval with the log in memory, without --splits")
	case c.leavesAStoreOut() && (c.Stores < replicas || !c.survivesAnyPowerCut() || c.Splits):
		return errors.New("--faults lost-disk and late-store need at least 3 stores, and --wal-sync=always or --raft-log=disk, without --splits")
	case (c.Queues || c.Pipelines) && c.has(ofLoss):
		return errors.New("--faults power-failure may lose acknowledged writes, which --queues and --pipelines do not allow")
	case (c.has(ofLoss) || c.has(ofClocks)) && !c.Bank && !c.Queues && !c.Pipelines && !c.Backups:
		return errors.New("--faults power-failure and skew break what the default workload checks: add --bank")
	case c.has(ofLoss) && c.WALSync == "never" && c.RaftLog != "disk":
		return errors.New("--faults power-failure would lose the bank's capital: use --wal-sync=interval or always")
	case c.has(ofLinks) && c.Stores < replicas:
		return errors.New("a broken link leaves no majority in this cluster: use at least 3 stores")
	case c.Splits && c.Shards >= mostShards:
		return fmt.Errorf("--splits ends at %d shards: begin with fewer --shards", mostShards)
	case c.Splits && slices.Contains(c.Faults, "damaged-table"):
		return errors.New("--faults damaged-table needs a shard that stays: leave out --splits")
	}
	return nil
}

func (c *Config) has(class class) bool {
	return slices.ContainsFunc(c.Faults, func(name string) bool { return faultNamed(name).class == class })
}

func (c *Config) leavesAStoreOut() bool {
	return slices.Contains(c.Faults, "lost-disk") || slices.Contains(c.Faults, "late-store")
}

func (c *Config) needsFUSE() bool {
	return c.has(ofSpace) || c.has(ofPower) || c.has(ofLoss) || c.Changes
}

func (c *Config) routers() int {
	if c.Bank || c.Queues || c.Pipelines || c.Backups {
		return 2
	}
	return 1
}

func (c *Config) survivesAnyPowerCut() bool { return c.RaftLog == "disk" || c.WALSync == "always" }

// among checks the values of a flag against its choices.
func among(flag string, named, all []string) error {
	if len(named) == 0 {
		return fmt.Errorf("%s: name at least one of %s", flag, strings.Join(all, ", "))
	}
	for _, name := range named {
		if !slices.Contains(all, name) {
			return fmt.Errorf("%s %s: there are %s", flag, name, strings.Join(all, ", "))
		}
	}
	return nil
}

// Found is the error that a test returns when the cluster has violated a guarantee.
type Found struct{ what string }

func (f Found) Error() string { return f.what }
