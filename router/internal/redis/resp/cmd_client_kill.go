package resp

import (
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// killFilter holds the options of CLIENT KILL. As in Redis, an option that is repeated replaces its earlier value. An
// option that is not set matches every connection.
type killFilter struct {
	id                    int64
	ageSeconds            int64 // the MAXAGE option; connections below this age are not closed
	addr, localAddr, user *string
	ofType                func(*conn) bool
	typeName              string
	skipSelf              bool
}

func runClientKill(c *conn, w *wire.Writer, args [][]byte) *guard.Effect {
	oldForm := len(args) == 3
	f, errText := killFilter{addr: filterArg(args[2])}, ""
	if !oldForm {
		f, errText = c.server.parseKillFilter(args[2:])
	}
	if errText != "" {
		w.Fail(errText)
		return nil
	}
	killed, effect, refusal := c.killClients(&f)
	switch {
	case refusal != nil:
		w.Fail("NOPERM " + refusal.Message)
	case !oldForm:
		w.Int(int64(killed))
	case killed == 0:
		w.Fail("ERR No such client")
	default:
		w.OK()
	}
	return effect
}

// killClients closes all connections that match the filter. If the command is refused, it closes none.
func (c *conn) killClients(f *killFilter) (killed int, _ *guard.Effect, refusal *kvpb.ErrorDetail) {
	others := slices.DeleteFunc(f.candidates(c.server), func(other *conn) bool { return other == c || !f.matches(other) })
	if len(others) > 0 {
		if d := c.caller.AuthorizeKill("client|kill", c.server.config.OpenKill); d != nil {
			return 0, nil, d
		}
	}
	for _, other := range others {
		other.Kill()
	}
	killed = len(others)
	if !f.skipSelf && f.matches(c) {
		c.quit = true // close this connection after the reply
		killed++
	}
	// A command that closes no other connection has needed no permission, so anonymous clients could fill the log with it.
	return killed, &guard.Effect{Target: fmt.Sprintf("%s: %s", f.describe(), plural.Of(killed, "connection")), Always: len(others) > 0}, nil
}

// filterArg copies an address or user name from the arguments of CLIENT KILL. It copies at most maxNameBytes, which
// is enough for any valid one.
func filterArg(arg []byte) *string { return new(string(arg[:min(len(arg), maxNameBytes)])) }

func (s *Server) parseKillFilter(args [][]byte) (f killFilter, errText string) {
	f.skipSelf = true
	for pair := range slices.Chunk(args, 2) {
		if len(pair) < 2 {
			return f, commands.ErrSyntax
		}
		if errText := f.set(s, wire.Lower(pair[0]), pair[1]); errText != "" {
			return f, errText
		}
	}
	return f, ""
}

func (f *killFilter) set(s *Server, option string, value []byte) (errText string) {
	switch option {
	case "id":
		id, ok := wire.ParseInt(value)
		if !ok || id < 1 {
			return "ERR client-id should be greater than 0"
		}
		f.id = id
	case "maxage":
		var ok bool
		if f.ageSeconds, ok = wire.ParseInt(value); !ok {
			return "ERR maxage is not an integer or out of range"
		}
		if f.ageSeconds < 1 {
			return "ERR maxage should be greater than 0"
		}
	case "type":
		f.typeName = wire.Lower(value)
		f.ofType, errText = parseClientType(value)
	case "addr":
		f.addr = filterArg(value)
	case "laddr":
		f.localAddr = filterArg(value)
	case "user":
		f.user = filterArg(value)
		if !s.knowsUser(*f.user) {
			return "ERR No such user '" + commands.Shown(value, 128) + "'"
		}
	case "skipme":
		answer := wire.Lower(value)
		if answer != "yes" && answer != "no" {
			return commands.ErrSyntax
		}
		f.skipSelf = answer == "yes"
	default:
		return commands.ErrSyntax
	}
	return errText
}

// knowsUser returns true if the user exists. It also returns true for a removed user that still has connections.
func (s *Server) knowsUser(name string) bool {
	if name == access.DefaultUser || s.config.Guard.Policy().User(name) != nil {
		return true
	}
	return slices.ContainsFunc(s.list(), func(c *conn) bool { return c.caller.Name() == name })
}

// candidates returns the connections that may match. Only administrators get here, and they reach every namespace.
func (f *killFilter) candidates(s *Server) []*conn {
	if f.id == 0 {
		return s.list()
	}
	if c := s.find(f.id); c != nil && !c.killed.Load() {
		return []*conn{c}
	}
	return nil
}

func (f *killFilter) matches(c *conn) bool {
	allows := func(want *string, got string) bool { return want == nil || *want == got }
	return (f.id == 0 || f.id == c.id) && (f.ofType == nil || f.ofType(c)) && int64(time.Since(c.created).Seconds()) >= f.ageSeconds &&
		allows(f.addr, c.net.RemoteAddr().String()) && allows(f.localAddr, c.net.LocalAddr().String()) && allows(f.user, c.caller.Name())
}

// describe returns the options that are set, for the audit log.
func (f *killFilter) describe() string {
	var options []string
	add := func(name string, value *string) {
		if value != nil {
			options = append(options, fmt.Sprintf("%s %q", name, *value))
		}
	}
	if f.id != 0 {
		options = append(options, "id "+itoa(f.id))
	}
	if f.ageSeconds != 0 {
		options = append(options, "maxage "+itoa(f.ageSeconds))
	}
	if f.ofType != nil {
		add("type", &f.typeName)
	}
	add("addr", f.addr)
	add("laddr", f.localAddr)
	add("user", f.user)
	if len(options) == 0 {
		return "all"
	}
	return strings.Join(options, ", ")
}

// Kill closes the connection. Requests that have started still finish, without a reply. It implements load.Session.
func (c *conn) Kill() {
	c.killed.Store(true)
	c.updateInfo(func(a *clientInfo) { a.killed = true })
	_ = socketOf(c.net).Close() // the socket may have been closed already
	c.onClose()
}

// socketOf returns the socket below any TLS layer, which can be closed at once. Closing the TLS connection itself
// would block if the client does not read.
func socketOf(nc net.Conn) net.Conn {
	if secure, ok := nc.(*tls.Conn); ok {
		return secure.NetConn()
	}
	return nc
}

// Describe fills in the connection's ID, name, user, client library and last command. It implements load.Session.
func (c *conn) Describe(d *loadpb.Client) {
	info := c.getInfo()
	d.Id, d.Name = c.id, info.name
	login, _ := c.caller.LoggedIn()
	d.User, d.TokenName = login.User, login.TokenName
	d.Library = strings.TrimSpace(info.libName + " " + info.libVersion)
	if last := c.last.Load(); last != nil {
		d.LastCommand = last.Name
	}
}
