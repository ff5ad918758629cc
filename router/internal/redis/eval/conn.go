package eval

import (
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/partition"
)

// Conn is what a job needs from its client's connection. Jobs call these methods on the runner's goroutines, so
// several calls may be concurrent. Meanwhile the connection's own goroutine is waiting for its commands to finish.
type Conn interface {
	CommandTable
	Pipeline
	Observer
}

// CommandTable finds, authorizes and runs the commands that a job contains. A string result is an error
// reply, or "" after success.
type CommandTable interface {
	// Find looks up a command, and checks the number of its arguments. The error for a name that it lacks is an
	// [UnknownCommand].
	Find(args [][]byte) (*Command, error)
	// Permit checks that the user may run a command with these keys and channels.
	Permit(in Invocation, wait *guard.Wait) error
	// PermitCommand checks that the user may run a command. Unlike Permit, it does not check keys or channels.
	PermitCommand(cmd *Command) (errText string)
	// Run runs a command that needs no store, such as TIME or PUBLISH. For a command that publishes, Run is called
	// after the commit, on the connection's goroutine.
	Run(w *wire.Writer, in Invocation)
	// Preview writes the reply that a command such as PUBLISH would have, but publishes nothing.
	Preview(w *wire.Writer, in Invocation)
	// List runs a command that covers a whole database, such as SCAN, inside the job's transaction. If the command is
	// not allowed, the error reply is both written to w and returned as "refusal". A non-nil err ends the job's run.
	List(j *Job, db *commands.Database, w *wire.Writer, in Invocation) (refusal string, err error)
}

// UnknownCommand is the error reply for a command or subcommand that does not exist.
type UnknownCommand struct {
	Text string
	// Words is how many arguments name the command: 2 for a subcommand, and otherwise 1.
	Words int
}

func (e UnknownCommand) Error() string { return e.Text }

// Pipeline protects the order of a client's pipelined commands, which may run concurrently if they use different
// partition hashes. A job asks the Pipeline before it uses a hash that it has not declared, and must not use that
// hash if it gets an error. In both methods, "home" is the hash of the job's declared keys.
type Pipeline interface {
	// EnterHash lets the job use a partition hash other than "home". It fails if another command of the pipeline uses
	// the requested hash.
	EnterHash(home, hash partition.Hash) error
	// EnterAllHashes is called before the job runs a command, such as SCAN, that uses all partition hashes.
	//
	// The call fails if the pipeline has a concurrent command on a different hash. That command and the job could
	// otherwise take effect out of order.
	EnterAllHashes(home partition.Hash) error
}

// Observer shows the commands of a job in INFO and MONITOR.
type Observer interface {
	// Monitored reports whether a client is running MONITOR and would be shown this command.
	Monitored(cmd *Command) bool
	// MonitorLine formats a command for MONITOR. The argument inScript is true if a script called the command, and
	// false if MULTI queued it.
	MonitorLine(db *commands.Database, in Invocation, inScript bool) MonitorLine
	// Report passes the commands of a job's last run to INFO and MONITOR. It is called on the connection's goroutine.
	// If discarded is true, the job has failed without any effect. Its commands then still count in INFO, but MONITOR
	// must not show them.
	Report(a *Activity, discarded bool)
}

// MonitorLine is one line of MONITOR output. The connection creates it. The job stores it without looking inside, and
// later passes it to Observer.Report.
type MonitorLine interface {
	// Bytes returns the memory that the line takes.
	Bytes() int
}

// Tracker records the keys of one script call for CLIENT TRACKING.
type Tracker interface {
	// BeginRun is called each time the script starts. It forgets any keys that an earlier run has recorded for CLIENT
	// TRACKING.
	BeginRun()
	// Record remembers the keys of one of the script's commands, so that CLIENT TRACKING can track them after the
	// commit. The job is charged for their memory.
	Record(j *Job, db *commands.Database, in Invocation) error
	// Commit starts CLIENT TRACKING for the keys that were recorded since the last BeginRun. It is called before the
	// script's reply is written.
	Commit()
}

// Command describes one Redis command to the jobs that run it. It wraps the command's entry in the command table.
type Command struct {
	*commands.Row
	// Index is the command's position in the command table. The connection uses it to identify the command.
	Index int
	// Kind says how a script runs the command.
	Kind Kind
}

// Kind says how a script runs a command.
type Kind uint8

const (
	// Forbidden marks a command that scripts may not call, such as MULTI.
	Forbidden Kind = iota
	// Planned is a command on data, such as GET. Row.Plan turns it into requests of the job's transaction.
	Planned
	// Local is a command that the router answers without a store, such as TIME.
	Local
	// Publishing is a command whose effect cannot be undone, such as PUBLISH. It takes effect after the commit.
	Publishing
	// Listing marks a command that goes through the keys of a whole database, such as SCAN or FLUSHDB.
	Listing
	// Selecting is SELECT. It changes the database of the script's later commands.
	Selecting
)

// Invocation is a command with its arguments, of which the first is the command's name.
type Invocation struct {
	Command *Command
	Args    [][]byte
}
