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

// Config says what to run.
type Config struct {
	BinDir         string // the directory with the binaries of the daemons and miruchaos
	Stores, Shards int
	Rounds         int
	Faults         []string
	InOrder        bool          // the faults run in the listed order instead of at random
	Splits         bool          // shards split during every fault
	Combined       bool          // each store also runs a router, and leases are on
	Bank           bool          // the workload is the bank
	Queues         bool          // the workload is the queues
	InNamespace    bool          // the queues' keys are in a namespace of one shard
	Pipelines      bool          // the workload is the ordered pipelines
	Backups        bool          // the workload is that of a continuous backup
	Changes        bool          // the durability changes in each round, and the power fails; Faults are not used
	TxnSyncOff     bool          // the setting txn.sync is off
	RaftLog        string        // the value of miruvor-pd's --raft-log
	WALSync        string        // the value of miruvor-pd's --wal-sync
	Protocols      []string      // the protocols that the workload's clients use
	HealthWithin   time.Duration // how soon cluster health must name a fault or an outage
	Seed           uint64
	Out            io.Writer // receives a line for each round

	// storeFlags, if set, replace the stores' default flags, which set a small log and a random number of workers.
	storeFlags []string
	// logRoot, if set, holds the Raft logs that are in memory.
	logRoot string
	// storesOnFUSE gives the stores FUSE disks even if no fault in Faults needs them.
	storesOnFUSE bool
	// loopBytes, if set, gives the stores and the placement driver ext4 disks of that size.
	loopBytes uint64
	// plainData keeps the data directories off the FUSE disks, which saves CPU.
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
	case slices.Contains(c.Faults, "forced-recovery") && (!c.Backups || c.Splits || c.Stores != replicas || c.RaftLog != "memory"):
		return errors.New("--faults forced-recovery needs --backups, 3 stores and --raft-log=memory, without --splits")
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

// Found is a violation of a guarantee.
type Found struct{ what string }

func (f Found) Error() string { return f.what }
