package resp

import (
	"bytes"
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// connectionCommands returns the commands that concern only the connection, such as PING and ECHO.
func connectionCommands() []command {
	const handshake = "noscript loading stale fast no_auth allow_busy"
	return []command{
		{
			Row: commands.Row{
				Name: "ping", Arity: -1, Flags: "fast", Categories: "connection", Tips: "request_policy:all_shards response_policy:all_succeeded",
				Group: "connection", Since: "1.0.0", Complexity: "O(1)", Summary: "See whether the router answers",
			},
			local: runPing, whileSubscribed: true,
		},
		{
			Row: commands.Row{
				Name: "echo", Arity: 2, Flags: "loading stale fast", Categories: "connection",
				Group: "connection", Since: "1.0.0", Complexity: "O(1)", Summary: "Get the argument back",
			},
			local: runEcho,
		},
		{
			Row: commands.Row{
				Name: "hello", Arity: -1, Flags: handshake, Categories: "connection",
				Group: "connection", Since: "6.0.0", Complexity: "O(1)", Summary: "Choose the version of the protocol",
			},
			alone: runHello,
		},
		{
			Row: commands.Row{
				Name: "auth", Arity: -2, Flags: handshake, Categories: "connection",
				Group: "connection", Since: "1.0.0", Complexity: "O(1)", Summary: "Authenticate with a password or a token",
			},
			alone: runAuth,
		},
		{
			Row: commands.Row{
				Name: "quit", Arity: -1, Flags: handshake, Categories: "connection",
				Group: "connection", Since: "1.0.0", Complexity: "O(1)", Summary: "Close the connection",
			},
			local: runQuit,
			ends:  true, immediate: true, whileSubscribed: true,
		},
		{
			Row: commands.Row{
				Name: "reset", Arity: 1, Flags: handshake, Categories: "connection",
				Group: "connection", Since: "6.2.0", Complexity: "O(1)", Summary: "Reset the connection",
			},
			alone:     runReset,
			immediate: true, whileSubscribed: true,
		},
		clientCommand(),
	}
}

func clientCommand() command {
	const plain, admin = "noscript loading stale", "admin noscript loading stale"
	sub := func(name string, arity int, flags, since, summary string, run func(*conn, *wire.Writer, [][]byte)) command {
		c := command{
			Row: commands.Row{
				Name: "client|" + name, Arity: arity, Flags: flags, Categories: "connection",
				Group: "connection", Since: since, Complexity: "O(1)", Summary: summary,
			},
			local: run,
		}
		if flags == admin {
			c.Categories = "admin dangerous connection"
		}
		return c
	}
	noEvict := sub("no-evict", 3, admin, "7.0.0", "Accepted; clients are never evicted", runOnOff)
	noEvict.anyUser = true // any user may run it, because it has no effect
	noEvict.unaudited = changesNothing
	list := sub("list", -2, admin, "2.4.0", "List all connections to this router", runClientList)
	list.ownOnly, list.unaudited = true, changesNothing
	list.Tips = "nondeterministic_output"
	list.Complexity = "O(N) where N is the number of connections"
	kill := sub("kill", -3, admin, "2.4.0", "Close connections to this router", nil)
	kill.administers = runClientKill
	kill.Complexity = list.Complexity
	unblock := sub("unblock", -3, admin, "5.0.0", "End the blocking command of a connection to this router", nil)
	unblock.administers = runClientUnblock
	info := sub("info", 2, plain, "6.2.0", "Describe this connection", runClientInfo)
	info.Tips = "nondeterministic_output"
	replies := sub("reply", 3, plain, "3.2.0", "Turn replies on or off", nil)
	replies.alone = runClientReply
	replies.notInMulti = true
	return command{
		Row: commands.Row{
			Name: "client", Arity: -2, Categories: "", Group: "connection", Since: "2.4.0",
			Complexity: "Depends on subcommand.", Summary: "Commands about connections",
		},
		subs: append(trackingCommands(),
			sub("id", 2, plain, "5.0.0", "Get the number of this connection", runClientID),
			sub("getname", 2, plain, "2.6.9", "Get the name of this connection", runClientGetName),
			sub("setname", 3, plain, "2.6.9", "Name this connection", runClientSetName),
			sub("setinfo", 4, plain, "7.2.0", "Set the client's library name or version", runClientSetInfo),
			noEvict,
			sub("no-touch", 3, plain, "7.2.0", "Accepted; keys have no access times", runOnOff),
			list, kill, unblock, info, replies,
			sub("help", 2, "loading stale", "5.0.0", "List the subcommands", help("CLIENT",
				"GETNAME", "Get the name of this connection.", "ID", "Get the number of this connection.",
				"INFO", "Describe this connection.", "LIST [TYPE <NORMAL | PUBSUB> | ID <id> [<id> ...]]", "List the connections to this router.",
				"KILL <ip:port>", "Close the connection from this address.",
				"KILL <option> <value> [...]", "Close those that match all options: ID, ADDR, LADDR, USER, TYPE, SKIPME.",
				"UNBLOCK <id> [TIMEOUT | ERROR]", "End the blocking command of a connection.",
				"NO-EVICT <ON | OFF>", "No effect.", "NO-TOUCH <ON | OFF>", "No effect.", "REPLY <ON | OFF | SKIP>", "Turn replies on or off.",
				"SETINFO <LIB-NAME | LIB-VER> <value>", "Set the client's library name or version.", "SETNAME <name>", "Name this connection.",
				"TRACKING <ON | OFF> [REDIRECT <id>] [BCAST] [PREFIX <prefix> ...] [OPTIN] [OPTOUT] [NOLOOP]", "Get invalidations for a client-side cache.",
				"CACHING <YES | NO>", "Track, or do not track, the keys of the next command.",
				"GETREDIR", "Get the connection that receives the invalidations.", "TRACKINGINFO", "Describe the tracking of this connection.")),
		),
	}
}

// help returns the handler of a HELP subcommand, which writes the given lines in Redis's format.
func help(name string, lines ...string) func(*conn, *wire.Writer, [][]byte) {
	return func(_ *conn, w *wire.Writer, _ [][]byte) {
		w.Array(len(lines) + 3)
		w.Simple(name + " <subcommand> [<arg> [value] [opt] ...]. Subcommands are:")
		for i, line := range lines {
			if i%2 == 1 {
				line = "    " + line
			}
			w.Simple(line)
		}
		w.Simple("HELP")
		w.Simple("    Print this help.")
	}
}

func runPing(c *conn, w *wire.Writer, args [][]byte) {
	// A subscribed RESP2 connection gets the reply in the form of a message. A script, which has its own writer, gets
	// the ordinary reply.
	if len(args) <= 2 && w == &c.writer && c.subscribeOnly() {
		w.Push(2, "pong")
		w.Bulk(bytes.Join(args[1:], nil))
		return
	}
	switch len(args) {
	case 1:
		w.Simple("PONG")
	case 2:
		w.Bulk(args[1])
	default:
		w.Fail(commands.ErrArity("ping"))
	}
}

func runEcho(_ *conn, w *wire.Writer, args [][]byte) { w.Bulk(args[1]) }

func runQuit(_ *conn, w *wire.Writer, _ [][]byte) { w.OK() }

func runReset(c *conn, w *wire.Writer, _ [][]byte) {
	c.flush() // Flush first, so that earlier replies are handled under the previous CLIENT REPLY mode.
	c.endTransaction()
	c.endSubscriptions()
	c.endTracking()
	c.endMonitor()
	w.Proto = 2
	c.replies = repliesOn
	c.role.readsAnywhere = false
	c.updateInfo(func(a *clientInfo) { a.proto, a.name = 2, "" })
	c.caller.Logout()
	c.use(commands.NewDatabase(c.namespace.Database(0), c.database.HasOthers()))
	c.recordNamespace()
	w.Simple("RESET")
}

func runHello(c *conn, w *wire.Writer, args [][]byte) {
	proto := w.Proto
	if len(args) > 1 {
		n, ok := wire.ParseInt(args[1])
		switch {
		case !ok:
			w.Fail("ERR Protocol version is not an integer or out of range")
			return
		case n < 2 || n > 3:
			w.Fail("NOPROTO unsupported protocol version")
			return
		}
		proto = int(n)
	}
	name, credentials, errText := parseHello(args)
	if errText == "" {
		errText = c.greet(credentials)
	}
	if errText != "" {
		w.Fail(errText)
		return
	}
	w.Proto = proto
	c.updateInfo(func(a *clientInfo) {
		a.proto = proto
		if name != nil {
			a.name = string(name)
		}
	})
	w.Dict(7)
	for _, pair := range [][2]string{{"server", "redis"}, {"version", redisVersion}} {
		w.Text(pair[0])
		w.Text(pair[1])
	}
	w.Text("proto")
	w.Int(int64(proto))
	w.Text("id")
	w.Int(c.id)
	for _, pair := range [][2]string{{"mode", c.redisMode()}, {"role", c.helloRole()}} {
		w.Text(pair[0])
		w.Text(pair[1])
	}
	w.Text("modules")
	w.Array(0)
}

// parseHello reads the options AUTH and SETNAME of HELLO.
func parseHello(args [][]byte) (name []byte, credentials *access.Credentials, errText string) {
	for i := 2; i < len(args); i++ {
		left := len(args) - 1 - i
		switch option := wire.Lower(args[i]); {
		case option == "auth" && left >= 2:
			credentials = &access.Credentials{User: string(args[i+1]), Secret: string(args[i+2])}
			i += 2
		case option == "setname" && left >= 1:
			if errText := checkName(clientNames, args[i+1]); errText != "" {
				return nil, nil, errText
			}
			name = args[i+1]
			i++
		default:
			return nil, nil, "ERR Syntax error in HELLO option '" + commands.Shown(args[i], 128) + "'"
		}
	}
	return name, credentials, ""
}

func runOnOff(_ *conn, w *wire.Writer, args [][]byte) {
	if mode := wire.Lower(args[2]); mode != "on" && mode != "off" {
		w.Fail(commands.ErrSyntax)
		return
	}
	w.OK()
}

func runClientID(c *conn, w *wire.Writer, _ [][]byte) { w.Int(c.id) }

func runClientGetName(c *conn, w *wire.Writer, _ [][]byte) {
	if name := c.getInfo().name; name != "" {
		w.Text(name)
		return
	}
	w.Null()
}

const (
	clientNames = "Client names"
)

func checkName(what string, name []byte) (errText string) {
	switch {
	case len(name) > maxNameBytes:
		return fmt.Sprintf("ERR %s cannot have more than %d bytes: send a shorter one", what, maxNameBytes)
	case bytes.ContainsFunc(name, func(c rune) bool { return c < '!' || c > '~' }):
		return "ERR " + what + " cannot contain spaces, newlines or special characters."
	}
	return ""
}

func runClientSetName(c *conn, w *wire.Writer, args [][]byte) {
	if errText := checkName(clientNames, args[2]); errText != "" {
		w.Fail(errText)
		return
	}
	c.updateInfo(func(a *clientInfo) { a.name = string(args[2]) })
	w.OK()
}

func runClientSetInfo(c *conn, w *wire.Writer, args [][]byte) {
	attribute, value := wire.Lower(args[2]), args[3]
	switch errText := checkName(attribute, value); {
	case attribute != "lib-name" && attribute != "lib-ver":
		w.Fail("ERR Unrecognized option '" + commands.Shown(args[2], 128) + "'")
	case errText != "":
		w.Fail(errText)
	default:
		c.updateInfo(func(a *clientInfo) {
			if attribute == "lib-name" {
				a.libName = string(value)
				return
			}
			a.libVersion = string(value)
		})
		w.OK()
	}
}

func runClientInfo(c *conn, w *wire.Writer, _ [][]byte) { w.Verbatim(c.describe() + "\n") }

func runClientList(c *conn, w *wire.Writer, args [][]byte) {
	keep, errText := parseClientList(args[2:])
	if errText != "" {
		w.Fail(errText)
		return
	}
	var b strings.Builder
	defer func() { c.server.budget.Release(budget.Cost(b.Len())) }()
	for _, other := range c.visibleConns() {
		if !keep(other) || !c.sees(other.getInfo().namespace) {
			continue
		}
		line := other.describe() + "\n"
		if !c.server.budget.TryGrow(b.Len(), b.Len()+len(line)) {
			w.Refuse(wire.ErrTooMuchHeld)
			return
		}
		b.WriteString(line)
	}
	w.Verbatim(b.String())
}

func parseClientList(args [][]byte) (keep func(*conn) bool, errText string) {
	switch {
	case len(args) == 0:
		return func(*conn) bool { return true }, ""
	case len(args) == 2 && wire.Lower(args[0]) == "type":
		return parseClientType(args[1])
	case len(args) > 1 && wire.Lower(args[0]) == "id":
		wanted := map[int64]bool{}
		for _, a := range args[1:] {
			id, ok := wire.ParseInt(a)
			if !ok {
				return nil, "ERR Invalid client ID"
			}
			wanted[id] = true
		}
		return func(c *conn) bool { return wanted[c.id] }, ""
	}
	return nil, commands.ErrSyntax
}

func parseClientType(name []byte) (matches func(*conn) bool, errText string) {
	switch wire.Lower(name) {
	case "normal":
		return func(c *conn) bool { return !c.getInfo().subscribed() }, ""
	case "pubsub":
		return func(c *conn) bool { return c.getInfo().subscribed() }, ""
	case "master", "replica", "slave":
		return func(*conn) bool { return false }, ""
	}
	return nil, "ERR Unknown client type '" + commands.Shown(name, 128) + "'"
}

// describe returns the connection's line of CLIENT LIST. Libraries expect every field of Redis 7.0, so the fields
// about Redis's buffers are included with the value 0.
func (c *conn) describe() string {
	now, a := time.Now(), c.getInfo()
	cmd, flags, queued := "NULL", "", c.queued.Load()
	if a.subscribed() {
		flags += "P"
	}
	if queued >= 0 {
		flags += "x"
	}
	if c.blocked.Load() != nil {
		flags += "b"
	}
	flags += a.tracking.letters
	if last := c.last.Load(); last != nil {
		cmd = last.Name
	}
	return fmt.Sprintf("id=%d addr=%s laddr=%s fd=-1 name=%s age=%d idle=%d flags=%s db=%d sub=%d psub=%d ssub=%d multi=%d "+
		"qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem=0 tot-mem=0 events=r cmd=%s user=%s redir=%d lib-name=%s lib-ver=%s resp=%d",
		c.id, c.net.RemoteAddr(), c.net.LocalAddr(), a.name, int(now.Sub(c.created).Seconds()), int(c.idleFor().Seconds()),
		cmp.Or(flags, "N"), a.db, a.channels, a.patterns, a.shardChannels, queued, cmd, c.caller.Name(), a.tracking.redirectID(), a.libName, a.libVersion, a.proto)
}

func itoa(n int64) string { return strconv.FormatInt(n, 10) }
