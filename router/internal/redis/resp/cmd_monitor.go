package resp

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// monitor is the state of a connection that runs MONITOR. It sees the commands of its namespace on this router.
//
// Other connections queue one line for each of their commands, and never wait. They leave the permission check to the
// monitor's connection, which checks each line before sending it. This check can block, because the user's password
// may have to be verified again.
type monitor struct {
	activity  *activity
	namespace uint64 // the namespace's ID
	buffers   *budget.Budget
	ready     chan struct{}

	mu      sync.Mutex
	lines   []*monitorLine
	bytes   int // the size of the queued lines, which is charged to m.buffers
	skipped int // counts the commands that were dropped after the last queued line
	closed  bool
}

// monitorLine is the line that MONITOR shows for one command. It is built once, and then queued for every MONITOR
// connection of the namespace.
type monitorLine struct {
	text  string
	bytes int
	// These fields decide which monitors may see the line. A monitor needs the right to read the keys, or the whole
	// database if there are no keys. For PUBLISH it needs the right to the channel instead, and for
	// the other commands that name channels the right to all of them.
	keys          [][]byte
	database      keyspace.Keyspace
	channel       []byte
	namesChannels bool
}

// Bytes returns the memory that the line takes. It implements eval.MonitorLine.
func (l *monitorLine) Bytes() int { return l.bytes }

func monitorCommand() command {
	return command{
		Row: commands.Row{
			Name: "monitor", Arity: 1, Flags: "admin noscript loading stale", Categories: "admin dangerous",
			Group: "server", Since: "1.0.0", Summary: "Follow the commands that this router receives",
		},
		// Any user may run MONITOR, but sees only the commands on keys and channels that the user may read.
		administers: runMonitor, notInMulti: true, anyUser: true,
	}
}

func runMonitor(c *conn, w *wire.Writer, _ [][]byte) (effect *guard.Effect) {
	if c.monitor == nil {
		m := &monitor{activity: c.meter.activity, namespace: c.namespace.ID, buffers: &c.server.buffers, ready: make(chan struct{}, 1)}
		if !m.start() {
			w.Refuse(redislimit.Other.Errorf("ERR %d connections run MONITOR here, the maximum: end one", maxMonitors))
			return nil
		}
		c.monitor, effect = m, &guard.Effect{}
	}
	w.OK()
	return effect
}

func (m *monitor) start() bool {
	a := m.activity
	a.mu.Lock()
	defer a.mu.Unlock()
	all := []*monitor{m}
	if others := a.monitors.Load(); others != nil {
		all = append(all, *others...)
	}
	if len(all) > maxMonitors {
		return false
	}
	a.monitors.Store(&all)
	return true
}

func (c *conn) endMonitor() {
	m := c.monitor
	if m == nil {
		return
	}
	c.monitor = nil
	a := m.activity
	a.mu.Lock()
	if rest := slices.DeleteFunc(slices.Clone(*a.monitors.Load()), func(other *monitor) bool { return other == m }); len(rest) > 0 {
		a.monitors.Store(&rest)
	} else {
		a.monitors.Store(nil)
	}
	a.mu.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
	m.buffers.Release(m.bytes)
}

// feedMonitors shows a command to the MONITOR connections of the namespace. As in Redis, administrative commands are
// not shown. Their arguments can contain secrets, such as the passwords in ACL SETUSER.
func (c *conn) feedMonitors(db *commands.Database, in invocation) {
	monitors := c.meter.monitors.Load()
	if monitors == nil || in.cmd.HasFlag("admin") {
		return
	}
	line := newMonitorLine(c.namespace, db, c.net.RemoteAddr().String(), in)
	for _, m := range *monitors {
		m.add(0, line)
	}
}

func newMonitorLine(n namespace, db *commands.Database, client string, in invocation) *monitorLine {
	cmd, args := in.cmd, in.args
	line := &monitorLine{text: describeCommand(beginMonitorLine(db.DB, client), cmd, args), database: db.Keyspace}
	switch {
	case cmd.Group == "pubsub" && cmd.preview != nil:
		line.channel = slices.Clone(n.fullChannel(args[1][:min(len(args[1]), commands.MaxKeyBytes)]))
	case cmd.Group == "pubsub":
		line.namesChannels = true
	case cmd.Plan != nil && len(args) <= maxMonitoredArgs && !slices.ContainsFunc(cmd.keysOf(args), db.Invalid):
		for _, key := range db.Keys(cmd.keysOf(args)) {
			line.keys = append(line.keys, slices.Clone(key))
		}
	}
	line.bytes = monitorLineBytes + len(line.text) + len(line.channel) + commands.QueuedBytes(line.keys)
	return line
}

func describeCommand(text []byte, cmd *command, args [][]byte) string {
	for i, arg := range args[:min(len(args), maxMonitoredArgs)] {
		switch {
		case i > 0 && cmd.needs.public: // hide the arguments of commands such as AUTH and HELLO
			arg = []byte("(redacted)")
		case len(arg) > maxMonitoredArgBytes:
			arg = fmt.Appendf(nil, "%s... (%d more bytes)", arg[:maxMonitoredArgBytes], len(arg)-maxMonitoredArgBytes)
		}
		text = appendQuoted(append(text, ' '), arg)
	}
	if len(args) > maxMonitoredArgs {
		text = fmt.Appendf(text, ` "... (%d more arguments)"`, len(args)-maxMonitoredArgs)
	}
	return string(text)
}

func beginMonitorLine(db int, client string) []byte {
	now := time.Now().UnixMicro()
	return fmt.Appendf(nil, "%d.%06d [%d %s]", now/1e6, now%1e6, db, client)
}

// appendQuoted appends a command's argument, in double quotes, to a line of MONITOR output. Like Redis, it escapes
// quotes, backslashes and all bytes that are not printable ASCII.
func appendQuoted(text, arg []byte) []byte {
	const special, letters = "\\\"\n\r\t\a\b", "\\\"nrtab"
	text = append(text, '"')
	for _, b := range arg {
		switch i := slices.Index([]byte(special), b); {
		case i >= 0:
			text = append(text, '\\', letters[i])
		case b < ' ' || b > '~':
			text = fmt.Appendf(text, `\x%02x`, b)
		default:
			text = append(text, b)
		}
	}
	return append(text, '"')
}

// add queues lines for a MONITOR connection. Lines that do not fit are dropped, and counted in m.skipped. If the
// caller has dropped lines too, it passes their number as the first argument.
func (m *monitor) add(skipped int, lines ...*monitorLine) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, line := range lines {
		switch {
		case m.closed:
		case m.skipped > 0 || m.bytes+line.bytes > maxMonitorBytes || !m.buffers.TryAcquire(line.bytes):
			m.skipped++
		default:
			m.lines = append(m.lines, line)
			m.bytes += line.bytes
		}
	}
	m.skipped += skipped
	select {
	case m.ready <- struct{}{}:
	default:
	}
}

// write sends the queued lines. It ends the connection if the user no longer belongs to the monitored namespace.
func (m *monitor) write(c *conn) {
	c.awaitIdentity()
	if n, known := c.caller.Namespace(); !known || n.ID != m.namespace {
		c.err = errRevoked
		return
	}
	m.mu.Lock()
	lines, bytes, skipped := m.lines, m.bytes, m.skipped
	m.lines, m.bytes, m.skipped = nil, 0, 0
	m.mu.Unlock()
	defer m.buffers.Release(bytes)

	mode := c.setReplyMode(repliesOn)
	defer c.setReplyMode(mode)
	for _, line := range lines {
		if line.visibleTo(c) {
			c.writer.Simple(line.text)
		}
	}
	if skipped > 0 {
		c.writer.Simple(fmt.Sprintf(`%s "(skipped %d commands: this monitor reads too slowly)"`, beginMonitorLine(0, "router"), skipped))
	}
}

func (l *monitorLine) visibleTo(c *conn) bool {
	switch {
	case l.channel != nil:
		return c.caller.MayReceive(l.channel)
	case l.namesChannels:
		return c.caller.MayReceiveAll(c.namespace.Prefix())
	case len(l.keys) > 0:
		return !slices.ContainsFunc(l.keys, func(key []byte) bool { return !c.caller.MayRead(key) })
	}
	readable, _ := c.caller.ReadableSpans() // after an error, no keys count as readable
	return readable.Covers(spansOf(l.database))
}
