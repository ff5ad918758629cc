package resp

import (
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// slowLog holds the entries of SLOWLOG: the latest commands that waited long for their shards. It stores no values
// from the commands' arguments. Under overload every command is slow, so recording one must be cheap: it neither
// allocates nor formats.
type slowLog struct {
	mu      sync.Mutex
	entries [maxSlowEntries]slowEntry // a ring, indexed by ID
	firstID int64                     // the ID of the first entry since the last SLOWLOG RESET
	nextID  int64
}

type slowEntry struct {
	id, unixSeconds int64
	took            time.Duration
	cmd             *command
	key             slowKey
	addr            net.Addr
	name            string
	namespace       uint64 // the namespace's ID
}

// slowKey is the start of a full key: its prefix, and up to maxSlowKey bytes of its name.
type slowKey struct {
	bytes       [maxKeyPrefix + maxSlowKey]byte
	nameAt, end int
	cut         bool
}

func (k *slowKey) set(full, name []byte) {
	k.nameAt = len(full) - len(name)
	k.end = copy(k.bytes[:], full[:min(len(full), k.nameAt+maxSlowKey)])
	k.cut = k.end < len(full)
}

// isSeenBy needs the right to all keys that begin like a key that was cut.
func (k *slowKey) isSeenBy(v guard.Viewer) bool {
	return k.end == 0 || v.SeesKey(k.bytes[:k.end], k.cut)
}

func (e *slowEntry) words() []string {
	words := []string{strings.ToUpper(e.cmd.Name)}
	if k := &e.key; k.end > k.nameAt {
		words = append(words, string(k.bytes[k.nameAt:k.end]))
	}
	return words
}

func slowLogCommand() command {
	sub := func(name string, arity int, tips, summary string, run func(*conn, *wire.Writer, [][]byte)) command {
		return command{
			Row: commands.Row{
				Name: "slowlog|" + name, Arity: arity, Flags: "admin loading stale", Categories: "admin dangerous",
				Tips: "request_policy:all_nodes " + tips, Group: "server", Since: "2.2.12", Complexity: "O(1)", Summary: summary,
			},
			local: run, ownOnly: true, unaudited: changesNothing,
		}
	}
	usage := sub("help", 2, "", "List the subcommands", help("SLOWLOG",
		"GET [<count>]", "Get the newest entries: 10 by default, all with -1.", "LEN", "Count the entries.", "RESET", "Remove all entries."))
	usage.Flags = "loading stale"
	usage.Categories = ""
	usage.Tips = ""
	reset := command{Row: sub("reset", 2, "response_policy:all_succeeded", "Remove all entries", nil).Row, administers: runSlowLogReset}
	return command{
		Row: commands.Row{
			Name: "slowlog", Arity: -2, Group: "server", Since: "2.2.12", Complexity: "Depends on subcommand.", Summary: "Commands about slow commands",
		},
		subs: []command{
			sub("get", -2, "nondeterministic_output", "Get this router's slow commands", runSlowLogGet),
			sub("len", 2, "response_policy:agg_sum nondeterministic_output", "Count the entries", runSlowLogLen),
			reset,
			usage,
		},
	}
}

func (c *conn) recordSlow(cmd *command, key []byte, took time.Duration) {
	e := slowEntry{unixSeconds: time.Now().Unix(), took: took, cmd: cmd, addr: c.net.RemoteAddr(), name: c.getInfo().name, namespace: c.namespace.ID}
	e.key.set(key, c.namespace.nameOf(key))
	c.meter.recordSlow(took)
	l := &c.server.slow
	l.mu.Lock()
	defer l.mu.Unlock()
	e.id = l.nextID
	l.nextID++
	l.entries[e.id%maxSlowEntries] = e
}

// list returns the entries, oldest first.
func (l *slowLog) list() []slowEntry {
	l.mu.Lock()
	defer l.mu.Unlock()
	var entries []slowEntry
	for id := max(l.firstID, l.nextID-maxSlowEntries); id < l.nextID; id++ {
		entries = append(entries, l.entries[id%maxSlowEntries])
	}
	return entries
}

// slowEntries returns the entries of the connection's namespace whose key it may read.
func (c *conn) slowEntries() []slowEntry {
	viewer, refused := c.caller.View("slowlog")
	if refused != nil {
		return nil
	}
	return slices.DeleteFunc(c.server.slow.list(), func(e slowEntry) bool { return !c.sees(e.namespace) || !e.key.isSeenBy(viewer) })
}

func runSlowLogGet(c *conn, w *wire.Writer, args [][]byte) {
	count, ok := int64(10), true
	if len(args) > 3 {
		w.Fail("ERR unknown subcommand or wrong number of arguments for '" + string(args[1]) + "'. Try SLOWLOG HELP.")
		return
	}
	if len(args) == 3 {
		count, ok = wire.ParseInt(args[2])
	}
	if !ok || count < -1 {
		w.Fail("ERR count should be greater than or equal to -1")
		return
	}
	entries := c.slowEntries()
	if count >= 0 {
		entries = entries[max(0, int64(len(entries))-count):]
	}
	w.Array(len(entries))
	for i := range slices.Backward(entries) {
		e := &entries[i]
		w.Array(6)
		w.Int(e.id)
		w.Int(e.unixSeconds)
		w.Int(e.took.Microseconds())
		w.Texts(e.words())
		w.Text(e.addr.String())
		w.Text(e.name)
	}
}

func runSlowLogLen(c *conn, w *wire.Writer, _ [][]byte) { w.Int(int64(len(c.slowEntries()))) }

func runSlowLogReset(c *conn, w *wire.Writer, _ [][]byte) *guard.Effect {
	l := &c.server.slow
	l.mu.Lock()
	l.firstID = l.nextID
	l.mu.Unlock()
	w.OK()
	return &guard.Effect{}
}
