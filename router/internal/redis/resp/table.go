package resp

import (
	"cmp"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// command is one row of the command table. The router uses this table both to run commands and to answer COMMAND.
//
// If possible, implement a new command in the package "commands", with a Plan function that builds its store
// requests. Use the function fields of this struct only if the command needs the connection or the server. If some
// code must treat a command specially, add a field here instead of checking the command's name.
type command struct {
	commands.Row
	subs  []command // the command's subcommands, if any
	index int       // the command's index in table.rows
	// inJob describes this command to package eval, which runs it in scripts and other jobs.
	inJob eval.Command

	// A command's permission and quota checks normally follow from its flags, such as "admin". The flags must stay
	// the same as in Redis, so the following fields override them where necessary.
	anyUser   bool // every user may run the command, although its Flags include "admin"
	adminOnly bool // allowed only to administrators, and free of quotas
	// ownOnly opens an admin command to all users outside the root namespace. That is safe because the command shows
	// them only their own namespace.
	ownOnly bool
	metered bool // the command counts towards quotas, although it has neither the write nor the readonly flag
	// needs says which permission and quota checks the command must pass. It is derived from the flags and the fields
	// above.
	needs needs
	// mayWrite is derived too. It is set if the command can change the size of its namespace.
	mayWrite bool

	// audit is the action under which the audit log records the command's effects. It defaults to the name for a command
	// that sets "administers" or "changesLibraries". An administrative command without it says why in "unaudited", which
	// a test enforces.
	audit, unaudited string

	// A command that has no Plan function sets one of these functions instead:
	//   - "local" runs when it is the command's turn to reply.
	//   - "alone" runs after all earlier commands have been answered, and before any later command starts.
	//   - "control" runs as soon as the command is parsed, and must queue the reply itself.
	//   - "configure" changes a connection setting that affects later commands, even those in the same EXEC. It
	//     returns the error reply or "".
	//   - "administers" acts on the server or on other clients, and returns its effect for the audit log, or nil. It runs
	//     as "alone" does, or as "local" if scripts may call it.
	local       func(c *conn, w *wire.Writer, args [][]byte)
	alone       func(c *conn, w *wire.Writer, args [][]byte)
	control     func(c *conn, q wire.Command)
	configure   func(c *conn, args [][]byte) string
	administers func(c *conn, w *wire.Writer, args [][]byte) *guard.Effect
	// lists implements a command that works on a whole database, such as SCAN or FLUSHDB. The same function runs
	// inside MULTI and scripts.
	lists func(l *listing, w *wire.Writer, args [][]byte)
	ends  bool // the connection closes after the reply
	fails bool // the command only explains why it is not served

	// runsScript is set for commands such as EVAL. The script may use other keys than those in the command's
	// arguments.
	runsScript      bool
	selects         bool // the command changes the database for the rest of its transaction or script
	immediate       bool // between MULTI and EXEC, the command runs at once instead of being queued
	notInMulti      bool // the command is refused between MULTI and EXEC
	runsQueue       bool // the command runs the commands that MULTI has queued, as EXEC does
	whileSubscribed bool // the command is allowed even on a RESP2 connection with subscriptions
	// loadsScript is set for a command such as SCRIPT LOAD, whose last argument is a script. Later commands in the
	// same MULTI may call that script.
	loadsScript   bool
	bySHA         bool // the command names its script by the SHA-1 instead of the source
	callsFunction bool // the command names a function instead of a script
	// changesLibraries and readsLibraries implement the subcommands of FUNCTION between MULTI and EXEC.
	changesLibraries eval.LibraryChange
	readsLibraries   eval.LibraryQuery

	// preview writes the reply that a script gets for a command such as PUBLISH, without running the command. Such a
	// command cannot be undone, so it really runs only after the script has committed. Any goroutine may call
	// preview.
	preview func(c *conn, w *wire.Writer, args [][]byte)
	// permitChannels checks the user's rights to the command's channels, and returns the error reply or nil. It gets
	// the arguments after the command's name.
	permitChannels func(c *conn, operands [][]byte) error
}

// table finds commands by name. It is immutable.
type table struct {
	byName map[string]*command
	names  []string   // the names of the commands, sorted
	rows   []*command // all commands and subcommands
}

func newTable() table {
	t := table{byName: map[string]*command{}}
	for _, group := range [][]command{
		dataCommands(commands.Rows()),
		keyspaceCommands(), databaseCommands(), connectionCommands(), serverCommands(), transactionCommands(), standaloneCommands(),
		evalCommands(), channelCommands(), probeCommands(),
		{scriptCommand(), functionCommand(), slowLogCommand(), latencyCommand(), monitorCommand(), waitAOFCommand()},
	} {
		for i := range group {
			group[i].classify()
			t.addRows(&group[i])
			t.byName[group[i].Name] = &group[i]
			t.names = append(t.names, group[i].Name)
		}
	}
	slices.Sort(t.names)
	return t
}

func (t *table) addRows(cmd *command) {
	cmd.index = len(t.rows)
	cmd.deriveAudit()
	cmd.mayWrite = cmd.HasFlag("write") || cmd.runsScript
	cmd.inJob = eval.Command{Row: &cmd.Row, Index: cmd.index, Kind: cmd.kindInScript()}
	t.rows = append(t.rows, cmd)
	for i := range cmd.subs {
		t.addRows(&cmd.subs[i])
	}
}

// The reasons for command.unaudited.
const (
	changesNothing  = "it changes nothing"
	auditedByDriver = "the placement driver audits the change"
)

func (c *command) deriveAudit() {
	if c.administers != nil || c.changesLibraries != nil {
		c.audit = cmp.Or(c.audit, c.Name)
	}
	run := func(conn *conn, w *wire.Writer, args [][]byte) {
		conn.caller.Audit(c.audit, c.administers(conn, w, args))
	}
	switch {
	case c.administers == nil:
	case c.HasFlag("noscript"):
		c.alone = run
	default:
		c.local = run
	}
}

func dataCommands(rows []commands.Row) (cmds []command) {
	for _, row := range rows {
		cmd := command{Row: row, subs: dataCommands(row.Subcommands)}
		if row.Help != nil {
			parent, _, _ := strings.Cut(row.Name, "|")
			cmd.local = help(strings.ToUpper(parent), row.Help...)
		}
		cmds = append(cmds, cmd)
	}
	return cmds
}

// find looks up a command and checks its arity. The second result is the error reply, or "".
func (t table) find(args [][]byte) (*command, error) {
	cmd := t.lookup(args[0])
	if cmd == nil {
		return nil, eval.UnknownCommand{Text: unknownCommand(args), Words: 1}
	}
	if len(cmd.subs) > 0 && len(args) > 1 {
		sub := cmd.sub(args[1])
		if sub == nil {
			text := "ERR unknown subcommand '" + commands.Shown(args[1], 128) + "'. Try " + strings.ToUpper(cmd.Name) + " HELP."
			return nil, eval.UnknownCommand{Text: text, Words: 2}
		}
		cmd = sub
	}
	if !cmd.accepts(len(args)) {
		return nil, wrongArity(cmd.Name)
	}
	return cmd, nil
}

// wrongArity is the error for the named command with a wrong number of arguments.
type wrongArity string

func (name wrongArity) Error() string { return commands.ErrArity(string(name)) }

func (c *command) accepts(args int) bool {
	return (c.Arity > 0 && args == c.Arity) || (c.Arity < 0 && args >= -c.Arity)
}

// lookup finds a command whatever the case of its name, without allocating.
func (t table) lookup(name []byte) *command {
	var lowered [32]byte
	if len(name) > len(lowered) {
		return nil
	}
	for i, c := range name {
		if 'A' <= c && c <= 'Z' {
			c += 'a' - 'A'
		}
		lowered[i] = c
	}
	return t.byName[string(lowered[:len(name)])]
}

// named finds a command or a subcommand by its full name, such as "client|id".
func (t table) named(name []byte) *command {
	top, sub, isSub := strings.Cut(string(name), "|")
	cmd := t.lookup([]byte(top))
	if cmd == nil || !isSub {
		return cmd
	}
	return cmd.sub([]byte(sub))
}

func (c *command) sub(name []byte) *command {
	want := c.Name + "|" + wire.Lower(name)
	for i := range c.subs {
		if c.subs[i].Name == want {
			return &c.subs[i]
		}
	}
	return nil
}

func unknownCommand(args [][]byte) string {
	var b strings.Builder
	for _, a := range args[1:] {
		if b.Len() >= 128 {
			break
		}
		b.WriteString("'" + commands.Shown(a, 128-b.Len()) + "' ")
	}
	return "ERR unknown command '" + commands.Shown(args[0], 128) + "', with args beginning with: " + b.String()
}
