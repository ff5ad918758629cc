package sentinel

import (
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// redisVersion is the release of Redis Sentinel whose replies this package imitates.
const redisVersion = "7.4.0"

type command struct {
	minArgs, maxArgs int // both count the command's name; a maximum of 0 means no limit
	run              func(c *conn, args [][]byte)
	public           bool // runs without authentication
	whileSubscribed  bool // also runs on a subscribed RESP2 connection
}

// A subcommand's key is "command|subcommand".
func newCommands() map[string]command {
	return map[string]command{
		"auth":  {minArgs: 2, maxArgs: 3, run: runAuth, public: true},
		"hello": {minArgs: 1, run: runHello, public: true},
		"quit":  {minArgs: 1, run: runQuit, public: true, whileSubscribed: true},
		"ping":  {minArgs: 1, maxArgs: 2, run: runPing, whileSubscribed: true},
		"info":  {minArgs: 1, run: runInfo},
		"role":  {minArgs: 1, maxArgs: 1, run: runRole},

		"client|id":       {minArgs: 2, maxArgs: 2, run: func(c *conn, _ [][]byte) { c.writer.Int(c.id) }},
		"client|getname":  {minArgs: 2, maxArgs: 2, run: runGetName},
		"client|setname":  {minArgs: 3, maxArgs: 3, run: runSetName},
		"client|setinfo":  {minArgs: 4, maxArgs: 4, run: runIgnored},
		"client|info":     {minArgs: 2, maxArgs: 2, run: runClientInfo},
		"client|list":     {minArgs: 2, maxArgs: 2, run: runClientInfo},
		"client|tracking": {minArgs: 3, run: runIgnored},
		"client|caching":  {minArgs: 3, maxArgs: 3, run: runIgnored},
		"client|no-evict": {minArgs: 3, maxArgs: 3, run: runIgnored},
		"client|no-touch": {minArgs: 3, maxArgs: 3, run: runIgnored},
		"client|capa":     {minArgs: 3, run: runIgnored},

		"acl|whoami":    {minArgs: 2, maxArgs: 2, run: func(c *conn, _ [][]byte) { c.writer.Text(c.caller.Name()) }},
		"command":       {minArgs: 1, run: runCommandInfo},
		"command|info":  {minArgs: 2, run: runCommandInfo},
		"command|count": {minArgs: 2, maxArgs: 2, run: runCommandCount},
		"command|list":  {minArgs: 2, maxArgs: 2, run: runCommandList},
		"command|docs":  {minArgs: 2, run: func(c *conn, _ [][]byte) { c.writer.Dict(0) }},

		"subscribe":    {minArgs: 2, run: runSubscribe, whileSubscribed: true},
		"psubscribe":   {minArgs: 2, run: runSubscribe, whileSubscribed: true},
		"unsubscribe":  {minArgs: 1, run: runUnsubscribe, whileSubscribed: true},
		"punsubscribe": {minArgs: 1, run: runUnsubscribe, whileSubscribed: true},

		"sentinel|get-master-addr-by-name": {minArgs: 3, maxArgs: 3, run: runMasterAddr},
		"sentinel|masters":                 {minArgs: 2, maxArgs: 2, run: runMasters},
		"sentinel|master":                  {minArgs: 3, maxArgs: 3, run: ofMaster(writeMaster)},
		"sentinel|replicas":                {minArgs: 3, maxArgs: 3, run: ofMaster(writeReplicas)},
		"sentinel|slaves":                  {minArgs: 3, maxArgs: 3, run: ofMaster(writeReplicas)},
		"sentinel|sentinels":               {minArgs: 3, maxArgs: 3, run: ofMaster(writeSentinels)},
		"sentinel|ckquorum":                {minArgs: 3, maxArgs: 3, run: ofMaster(writeQuorum)},
		"sentinel|myid":                    {minArgs: 2, maxArgs: 2, run: runMyID},

		// Valkey says "primary" instead of "master".
		"sentinel|get-primary-addr-by-name": {minArgs: 3, maxArgs: 3, run: runMasterAddr},
		"sentinel|primaries":                {minArgs: 2, maxArgs: 2, run: runMasters},
		"sentinel|primary":                  {minArgs: 3, maxArgs: 3, run: ofMaster(writeMaster)},
	}
}

func (c *conn) run(q wire.Command) {
	if q.Refusal != nil {
		c.writer.Refuse(q.Refusal)
		return
	}
	name := wire.Lower(q.Args[0])
	// These words belong to an HTTP request, which a malicious web page can make a browser send. Disconnect, so that
	// the request's body is not run as commands.
	if name == "post" || name == "host:" {
		c.quit = true
		return
	}
	if (name == "acl" || name == "client" || name == "command" || name == "sentinel") && len(q.Args) > 1 {
		name += "|" + wire.Lower(q.Args[1])
	}
	cmd, known := c.server.commands[name]
	switch {
	case !known:
		c.writer.Fail(fmt.Sprintf("ERR unknown command '%s': this is a Sentinel port, which only names a router; send other commands to the Redis port",
			commands.Shown([]byte(name), 128)))
	case len(q.Args) < cmd.minArgs || (cmd.maxArgs > 0 && len(q.Args) > cmd.maxArgs):
		c.writer.Fail(commands.ErrArity(name))
	case c.subscriptions() > 0 && c.writer.Proto < 3 && !cmd.whileSubscribed:
		c.writer.Fail("ERR Can't execute '" + name + "': only (P)SUBSCRIBE / (P)UNSUBSCRIBE / PING / QUIT are allowed in this context")
	case cmd.public:
		cmd.run(c, q.Args)
	case !c.authenticate(name):
	case c.claimSlot():
		cmd.run(c, q.Args)
	default:
		c.quit = true
	}
}

// authenticate reports whether the client may proceed. If not, it writes an error reply.
//
// A starting router may not have received the list of users yet. It then lets every client proceed, but answers that
// it knows no master. That answer makes client libraries ask the next Sentinel, whereas an error would make some of
// them give up.
func (c *conn) authenticate(action string) bool {
	if c.usersUnknown() || c.isGuest() {
		return true
	}
	refusal := c.caller.Authenticate(action, "")
	if refusal != nil {
		c.writer.Fail(commands.RefusalText(refusal))
		// Disconnect a client whose credentials are invalid, so that it logs in again. Connection pools log in only
		// when they connect.
		c.quit = errors.Is(c.caller.Err(), access.ErrBadCredentials)
	}
	return refusal == nil
}

func (c *conn) usersUnknown() bool {
	g := c.server.config.Guard
	return g.Policy() == nil || g.Suspension() != nil
}

// isGuest reports whether the client is served although it has no credentials.
func (c *conn) isGuest() bool {
	return c.server.config.NoPassword && errors.Is(c.caller.Err(), access.ErrNoCredentials)
}

func runAuth(c *conn, args [][]byte) {
	credentials := access.Credentials{Secret: string(args[len(args)-1])}
	if len(args) == 3 {
		credentials.User = string(args[1])
	}
	if c.login("auth", credentials) {
		c.writer.OK()
	}
}

// login reports whether the credentials are accepted. If not, it writes an error reply.
//
// While authentication is off, any credentials are accepted. Many client libraries send the master's password to
// Sentinel too, and would fail if it were refused.
func (c *conn) login(action string, credentials access.Credentials) bool {
	if c.usersUnknown() || !c.server.config.Guard.Enabled() {
		c.caller.LoginLater(credentials)
		return c.claimSlot()
	}
	restore := c.caller.SaveLogin()
	errText := commands.RefusalText(c.caller.Login(action, credentials))
	if errText == commands.ErrNoAuth {
		errText = "WRONGPASS invalid username-password pair or user is disabled."
	}
	if errText != "" {
		c.writer.Fail(errText)
		return false
	}
	if !c.claimSlot() {
		restore()
		return false
	}
	return true
}

func runHello(c *conn, args [][]byte) {
	w, proto := c.writer, int64(c.writer.Proto)
	if len(args) > 1 {
		proto, _ = wire.ParseInt(args[1])
	}
	if proto != 2 && proto != 3 {
		w.Fail("NOPROTO unsupported protocol version")
		return
	}
	name := c.name
	for options := args[min(2, len(args)):]; len(options) > 0; {
		switch option := wire.Lower(options[0]); {
		case option == "auth" && len(options) >= 3:
			if !c.login("hello", access.Credentials{User: string(options[1]), Secret: string(options[2])}) {
				return
			}
			options = options[3:]
		case option == "setname" && len(options) >= 2:
			name, options = string(options[1]), options[2:]
		default:
			w.Fail("ERR Syntax error in HELLO option '" + commands.Shown(options[0], 128) + "'")
			return
		}
	}
	if !c.authenticate("hello") {
		return
	}
	c.name, w.Proto = name, int(proto)
	w.Dict(6)
	for _, text := range []string{"server", "redis", "version", redisVersion, "proto"} {
		w.Text(text)
	}
	w.Int(proto)
	w.Text("id")
	w.Int(c.id)
	for _, text := range []string{"mode", "sentinel", "modules"} {
		w.Text(text)
	}
	w.Array(0)
}

// runIgnored answers OK to a setting that client libraries send to every server, and that has no meaning for
// Sentinel.
func runIgnored(c *conn, _ [][]byte) { c.writer.OK() }

func runQuit(c *conn, _ [][]byte) {
	c.writer.OK()
	c.quit = true
}

func runPing(c *conn, args [][]byte) {
	var text string
	if len(args) > 1 {
		text = string(args[1])
	}
	switch {
	case c.subscriptions() > 0 && c.writer.Proto < 3:
		c.writer.Texts([]string{"pong", text})
	case len(args) > 1:
		c.writer.Text(text)
	default:
		c.writer.Simple("PONG")
	}
}

func runGetName(c *conn, _ [][]byte) {
	if c.name == "" {
		c.writer.Null()
		return
	}
	c.writer.Text(c.name)
}

func runSetName(c *conn, args [][]byte) {
	c.name = string(args[2])
	c.writer.OK()
}

func runRole(c *conn, _ [][]byte) {
	masters := c.masters()
	c.writer.Array(2)
	c.writer.Text("sentinel")
	c.writer.Array(len(masters))
	for _, m := range masters {
		c.writer.Text(m.name)
	}
}

func runInfo(c *conn, args [][]byte) {
	wants := func(section string) bool {
		for _, arg := range args[1:] {
			if name := wire.Lower(arg); name == section || name == "all" || name == "default" || name == "everything" {
				return true
			}
		}
		return len(args) == 1
	}
	var sections []string
	if wants("server") {
		self := c.server.config.Self.SentinelAddr
		_, port, _ := net.SplitHostPort(self)
		sections = append(sections, fmt.Sprintf("# Server\r\nredis_version:%s\r\nredis_mode:sentinel\r\nrun_id:%s\r\ntcp_port:%s\r\n",
			redisVersion, runID(self), port))
	}
	if wants("sentinel") {
		var text strings.Builder
		masters := c.masters()
		fmt.Fprintf(&text, "# Sentinel\r\nsentinel_masters:%d\r\nsentinel_tilt:0\r\n", len(masters))
		for i, m := range masters {
			fmt.Fprintf(&text, "master%d:name=%s,status=ok,address=%s,slaves=%d,sentinels=%d\r\n", i, m.name, m.addr, len(m.replicas), len(m.others)+1)
		}
		sections = append(sections, text.String())
	}
	c.writer.Verbatim(strings.Join(sections, "\r\n"))
}
