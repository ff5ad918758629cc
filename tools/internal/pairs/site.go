package pairs

import (
	"context"
	"io"
	"time"

	"github.com/miruvor/miruvor/internal/net/dial"
)

// The size of a new cluster.
const (
	Drivers = 3
	Stores  = 3
	Shards  = 2
)

// Site provides the real or simulated machines on which one test runs its cluster.
type Site interface {
	// NewDrivers, NewStore and NewRouter return machines with addresses of their own, named after their directories.
	// Their processes are not started. The drivers of one call form one etcd, whatever their directories say.
	NewDrivers(dirs []string) ([]Machine, error)
	NewStore(dir string, driverAddrs []string) (Machine, error)
	NewRouter(dir string, driverAddrs []string) (Machine, error)
	// Dial returns the function with which clients connect to the machines.
	Dial() dial.Func
	// Miructl runs a command, and fails unless it exits with 0. The end of ctx kills it.
	Miructl(ctx context.Context, args []string, in io.Reader, out io.Writer) error
	// Search calls "visit" with all data stored under a directory, even data that no replica uses any more. The test
	// uses it to find out whether a write still exists on some disk.
	Search(dir string, visit func(data []byte)) error
	// BallastBytes is how much filler data a test must write, so that sending a shard's snapshot takes a few seconds.
	BallastBytes() int
}

// SimulatedSite is a Site that can run a second cluster.
type SimulatedSite interface {
	// NewStandby returns the machines of a cluster with one store and raft.log=disk.
	NewStandby(driverDir, storeDir, routerDir string) (driver, store, router Machine)
}

// Machine runs one daemon on a data directory.
type Machine interface {
	Addr() string
	// EtcdAddr is a router's port for etcd's API.
	EtcdAddr() string
	// Start starts the process. If discardLog is true, it adds the flag --copied-raft-log=discard. That flag lets a
	// store start on a copied data directory, by discarding its Raft log.
	Start(discardLog bool) error
	Running() bool
	// Kill and Terminate send SIGKILL and SIGTERM, and do not wait.
	Kill()
	Terminate()
	// Reboot simulates a power failure, by discarding the data that would not survive one. The process must have
	// ended.
	Reboot() error
	// SetClock sets how far a store's wall clock is ahead of the true time.
	SetClock(offset time.Duration) error
	// Snapshot copies the data directory at one instant.
	Snapshot(to string) error
	// DamageCopies corrupts one disk block of old data in each replica on this machine.
	DamageCopies() error
	// DamageDatabase corrupts the store's database, so that it cannot be opened. The process must have ended.
	DamageDatabase() error
}

// Trouble is a temporary fault of a machine, such as a partition or a full disk.
type Trouble int

// These are the temporary faults that a test can inject into a simulated machine.
const (
	HungDisk Trouble = iota
	FullDisk
	CutOff    // CutOff separates the machine from all others, but not from clients.
	NoDrivers // NoDrivers separates it only from the placement drivers.
	Suspended // Suspended stops a store and its monotonic clock. Its wall clock stays right.
	Troubles  // the number of kinds
)

// Simulated is a Machine into which a Trouble can be injected.
type Simulated interface {
	Begin(Trouble) (end func())
	// IsLeftOut reports whether a driver's disk stems from another bootstrap than those of etcd's quorum.
	IsLeftOut() bool
}
