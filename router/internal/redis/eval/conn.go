package eval

import (
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/partition"
)

// Conn is what jobs need from the connection that has sent them. A job calls these methods on a goroutine
// of the runner, while the connection's own goroutine waits for the pipeline. Several jobs of one
// connection may do so at once.
type Conn interface {
	CommandTable
	Pipeline
	Observer
}

// CommandTable finds, authorizes and runs the commands that a job contains. A string result is an error
// reply, or "" after success.
type CommandTable interface {
	// Find looks up a command, and checks the number of its arguments.
	Find(args [][]byte) (cmd *Command, errText string)
	// Permit checks that the user may run a command with these keys and channels.
	Permit(in Invocation, wait *guard.Wait) (errText string)
	// PermitCommand checks that the user may run a command, whatever its keys and channels are.
	PermitCommand(cmd *Command) (errText string)
	// Run runs a command of the kind Local or Publishing. For a Publishing command it is called after the commit, on
	// the connection's goroutine.
	Run(w *wire.Writer, in Invocation)
	// Preview writes the reply of a Publishing command, but publishes nothing.
	Preview(w *wire.Writer, in Invocation)
	// List runs a command on a whole database, such as SCAN, inside the job's transaction. If the command is not
	// allowed, List writes the error reply and also returns it as the first result. A non-nil error ends the job's
	// run.
	List(j *Job, db *commands.Database, w *wire.Writer, in Invocation) (refusal string, err error)
}

// Pipeline keeps a job from overtaking the commands that run concurrently with it. The parameter home is the
// partition hash of the job's declared keys. If a method returns an error, the job must not use the hashes that it
// asked for.
type Pipeline interface {
	// EnterHash reserves a further partition hash for the job. It fails if another command of the pipeline uses that
	// hash.
	EnterHash(home, hash partition.Hash) error
	// EnterAllHashes asks whether the job may use all partition hashes. It fails if a command of the pipeline has
	// declared any hash other than the given one, which is the hash of the job's declared keys.
	EnterAllHashes(home partition.Hash) error
}

// Observer shows the commands of a job in INFO and MONITOR.
type Observer interface {
	// Monitored reports whether a client is running MONITOR and would be shown this command.
	Monitored(cmd *Command) bool
	// MonitorLine formats a command for MONITOR. The argument inScript is true if a script called the command, and
	// false if MULTI queued it.
	MonitorLine(db *commands.Database, in Invocation, inScript bool) MonitorLine
	// Report receives the activity of a job's last run, on the connection's goroutine. If the job was
	// discarded, its commands still count in INFO, but monitors must not see them.
	Report(a *Activity, discarded bool)
}

// MonitorLine is one line of MONITOR. A job only keeps it, and hands it back through Observer.Report.
type MonitorLine interface {
	// Bytes returns the memory that the line takes.
	Bytes() int
}

// Tracker records the keys of one script call for CLIENT TRACKING.
type Tracker interface {
	// BeginRun forgets the keys of the previous run.
	BeginRun()
	// Record notes the keys of a command that has run, and charges their memory to the job.
	Record(j *Job, db *commands.Database, in Invocation) error
	// Commit begins to track the keys of the last run. It is called before the script's reply is written.
	Commit()
}

// Command is a row of the server's command table, as jobs see it.
type Command struct {
	*commands.Row
	// Index is the position of the row in the table, by which the Conn recognizes the command.
	Index int
	// Kind says how a script runs the command.
	Kind Kind
}

// Kind says how a script runs a command.
type Kind uint8

const (
	// Forbidden is a command that scripts may not call, such as MULTI.
	Forbidden Kind = iota
	// Planned is a command on data, such as GET. Row.Plan turns it into requests of the job's transaction.
	Planned
	// Local is a command that the router answers without a store, such as TIME.
	Local
	// Publishing is a command whose effect cannot be undone, such as PUBLISH. It takes effect after the commit.
	Publishing
	// Listing is a command on a whole database, such as SCAN or FLUSHDB.
	Listing
	// Selecting is SELECT. It changes the database of the script's later commands.
	Selecting
)

// Invocation is a command with its arguments, of which the first is the command's name.
type Invocation struct {
	Command *Command
	Args    [][]byte
}
