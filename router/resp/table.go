package resp

import (
	"slices"
	"strings"
)

// command is one row of the command table. COMMAND reads the same rows, so its output matches
// what is served.
//
// Prefer a plan for a new command. It sees only its arguments and has no effect but on the planner,
// so the same function serves pipelines, MULTI, scripts and the check of rights. It may be called
// more than once for one command. If a command needs an exception elsewhere, add a field here
// instead of comparing its name there.
type command struct {
	name  string // lower case; "client|id" for a subcommand
	arity int    // with the name; negative means at least so many
	flags string // as in COMMAND INFO, separated by spaces
	keys  keySpec
	// categories lists the ACL categories that do not follow from the flags.
	categories string
	tips       string
	group      string
	since      string
	complexity string
	summary    string
	subs       []command // if it has subcommands

	// Rights and quotas follow from the flags. Those must equal the flags of Redis, so a row that
	// needs something else sets one of these.
	anyUser   bool  // allowed to every user, despite the admin flag
	adminOnly bool  // allowed only to administrators, and free of quotas
	metered   bool  // counts towards quotas, without the write or readonly flag
	needs     needs // the result, set by classify

	// One of these is set. plan produces requests, local replies in pipeline order, and alone runs
	// after all earlier commands were answered. control runs at once and adds its own reply.
	// configure changes how later commands are planned, also inside EXEC, and returns the error reply or "".
	plan      func(p *planner, args [][]byte) reply
	local     func(c *conn, w *writer, args [][]byte)
	alone     func(c *conn, w *writer, args [][]byte)
	control   func(c *conn, q request)
	configure func(c *conn, args [][]byte) string
	solo      bool // a plan that shares its batch with no other command
	ends      bool // the connection closes after the reply

	runsScript      bool // its keys are only declared: the script decides which it uses
	immediate       bool // runs between MULTI and EXEC too
	notInMulti      bool // cannot be queued
	runsQueue       bool // plans all queued commands
	whileSubscribed bool // runs on a RESP2 connection with subscriptions too
	readsTTL        bool // its reply depends on the clock, which a script's transaction must know
	loadsScript     bool // its last argument is a script that later commands of its transaction may call
	bySHA           bool // names its script by the SHA-1 instead of the source

	// blocks makes a plan wait until it finds something; see blocking.
	blocks func(args [][]byte) *blocking

	// summarize lets a plan whose keys are independent run in parts (conn_multikey.go), and writes its reply.
	summarize func(w *writer, s summary)

	// preview lets a script call a command whose effect cannot be undone. It writes the reply
	// for the script, from any goroutine and without effect; local or alone runs after the commit.
	preview func(c *conn, w *writer, args [][]byte)
	// permitChannels checks the arguments after the name, and returns the error reply or "".
	permitChannels func(c *conn, operands [][]byte) string
}

// table finds commands by name. It is immutable.
type table struct {
	byName map[string]*command
	names  []string // sorted
}

func newTable() table {
	t := table{byName: map[string]*command{}}
	for _, group := range [][]command{
		stringCommands(), numberCommands(), bitCommands(), expiryCommands(), keyCommands(), renameCommands(),
		keyspaceCommands(), connectionCommands(), serverCommands(), transactionCommands(), standaloneCommands(),
		conditionalCommands(), evalCommands(), channelCommands(),
		hashCommands(), setCommands(), listCommands(), sortedSetCommands(), streamCommands(), sortCommands(), hyperLogLogCommands(),
		{scriptCommand(), functionCommand(), slowLogCommand(), memoryCommand()},
	} {
		for i := range group {
			group[i].classify()
			t.byName[group[i].name] = &group[i]
			t.names = append(t.names, group[i].name)
		}
	}
	slices.Sort(t.names)
	return t
}

// find looks up a command and checks its arity. errText is the error reply, if any.
func (t table) find(args [][]byte) (cmd *command, errText string) {
	cmd = t.lookup(args[0])
	if cmd == nil {
		return nil, unknownCommand(args)
	}
	if len(cmd.subs) > 0 && len(args) > 1 {
		sub := cmd.sub(args[1])
		if sub == nil {
			return nil, "ERR unknown subcommand '" + shown(args[1], 128) + "'. Try " + strings.ToUpper(cmd.name) + " HELP."
		}
		cmd = sub
	}
	if !cmd.accepts(len(args)) {
		return nil, errArity(cmd.name)
	}
	return cmd, ""
}

func (c *command) accepts(args int) bool {
	return c.arity > 0 && args == c.arity || c.arity < 0 && args >= -c.arity
}

func (c *command) hasFlag(flag string) bool {
	for f := range strings.FieldsSeq(c.flags) {
		if f == flag {
			return true
		}
	}
	return false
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
	want := c.name + "|" + lower(name)
	for i := range c.subs {
		if c.subs[i].name == want {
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
		b.WriteString("'" + shown(a, 128-b.Len()) + "' ")
	}
	return "ERR unknown command '" + shown(args[0], 128) + "', with args beginning with: " + b.String()
}

// shown is an argument in an error, as printf's %.*s writes it: cut, and ended
// by a zero byte.
func shown(arg []byte, most int) string {
	s := string(arg[:min(len(arg), most)])
	s, _, _ = strings.Cut(s, "\x00")
	return s
}
