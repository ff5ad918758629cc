package pairs

import (
	"context"
	"io"

	"github.com/miruvor/miruvor/internal/net/dial"
)

// The size of a new cluster.
const (
	Stores = 3
	Shards = 2
)

// Site provides the machines of one trial.
type Site interface {
	// NewDriver and NewStore return a machine with an address of its own. Its process is not started.
	NewDriver(name, dataDir string) (Machine, error)
	NewStore(name, dataDir, driverAddr string) (Machine, error)
	// Dial returns the function with which clients connect to the machines.
	Dial() dial.Func
	// Miructl runs a command, and fails unless it exits with 0.
	Miructl(ctx context.Context, args []string, in io.Reader, out io.Writer) error
	// Search passes to the callback all data that is stored below a directory, whether or not a replica uses the
	// data.
	Search(dir string, visit func(data []byte)) error
	// BallastBytes is how much data a trial must write so that a snapshot takes a few seconds.
	BallastBytes() int
}

// Machine runs one daemon on a data directory.
type Machine interface {
	Addr() string
	// Start starts the process. If the argument is true, it adds the flag --copied-raft-log=discard.
	Start(discardLog bool) error
	Running() bool
	// Kill and Terminate send SIGKILL and SIGTERM, and do not wait.
	Kill()
	Terminate()
	// Reboot discards the data that a power failure would lose. The process must have ended.
	Reboot() error
	// Snapshot copies the data directory at one instant.
	Snapshot(to string) error
	// DamageCopies spoils a block of old data in each replica.
	DamageCopies() error
	// DamageDatabase makes the database impossible to open. The process has ended.
	DamageDatabase() error
}

// Trouble is a temporary fault of a machine, such as a partition or a wrong clock.
type Trouble int

// These are the kinds of Trouble.
const (
	HungDisk Trouble = iota
	FullDisk
	CutOff // CutOff separates the machine from the other stores and the placement driver, but not from clients.
	SkewedClock
	Troubles // the number of kinds
)

// Simulated is a Machine into which a Trouble, such as a hung disk, can be injected.
type Simulated interface {
	Begin(Trouble) (end func())
}
