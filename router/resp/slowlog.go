package resp

import (
	"slices"
	"strings"
	"sync"
	"time"
)

// Redis's defaults.
const (
	slowAfter      = 10 * time.Millisecond
	maxSlowEntries = 128
	maxSlowKey     = 128
)

// slowLog holds the last commands that waited long for their shards. It keeps no values.
type slowLog struct {
	mu      sync.Mutex
	entries []slowEntry // oldest first
	nextID  int64
}

type slowEntry struct {
	id, unixSeconds int64
	took            time.Duration
	words           []string
	addr, name      string
}

func slowLogCommand() command {
	sub := func(name string, arity int, tips, summary string, run func(*conn, *writer, [][]byte)) command {
		return command{
			name: "slowlog|" + name, arity: arity, flags: "admin loading stale", categories: "admin dangerous",
			tips: "request_policy:all_nodes " + tips, group: "server", since: "2.2.12", complexity: "O(1)", summary: summary, local: run,
		}
	}
	usage := sub("help", 2, "", "List the subcommands", help("SLOWLOG",
		"GET [<count>]", "Get the newest entries: 10 by default, all with -1.", "LEN", "Count the entries.", "RESET", "Remove all entries."))
	usage.flags, usage.categories, usage.tips = "loading stale", "", ""
	return command{
		name: "slowlog", arity: -2, group: "server", since: "2.2.12", complexity: "Depends on subcommand.", summary: "Commands about slow commands",
		subs: []command{
			sub("get", -2, "nondeterministic_output", "Get this router's slow commands", runSlowLogGet),
			sub("len", 2, "response_policy:agg_sum nondeterministic_output", "Count the entries", runSlowLogLen),
			sub("reset", 2, "response_policy:all_succeeded", "Remove all entries", runSlowLogReset),
			usage,
		},
	}
}

func (c *conn) recordSlow(cmd *command, key []byte, took time.Duration) {
	e := slowEntry{
		unixSeconds: time.Now().Unix(), took: took, words: []string{strings.ToUpper(cmd.name)},
		addr: c.net.RemoteAddr().String(), name: c.getInfo().name,
	}
	if len(key) > 0 {
		e.words = append(e.words, string(key[:min(len(key), maxSlowKey)]))
	}
	l := &c.server.slow
	l.mu.Lock()
	defer l.mu.Unlock()
	e.id = l.nextID
	l.nextID++
	l.entries = append(l.entries[max(0, len(l.entries)+1-maxSlowEntries):], e)
}

func (l *slowLog) list() []slowEntry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.entries)
}

func runSlowLogGet(c *conn, w *writer, args [][]byte) {
	count, ok := int64(10), true
	if len(args) > 3 {
		w.fail("ERR unknown subcommand or wrong number of arguments for '" + string(args[1]) + "'. Try SLOWLOG HELP.")
		return
	}
	if len(args) == 3 {
		count, ok = parseInt(args[2])
	}
	if !ok || count < -1 {
		w.fail("ERR count should be greater than or equal to -1")
		return
	}
	entries := c.server.slow.list()
	if count >= 0 {
		entries = entries[max(0, int64(len(entries))-count):]
	}
	w.array(len(entries))
	for _, e := range slices.Backward(entries) {
		w.array(6)
		w.int(e.id)
		w.int(e.unixSeconds)
		w.int(e.took.Microseconds())
		w.texts(e.words)
		w.text(e.addr)
		w.text(e.name)
	}
}

func runSlowLogLen(c *conn, w *writer, _ [][]byte) { w.int(int64(len(c.server.slow.list()))) }

func runSlowLogReset(c *conn, w *writer, _ [][]byte) {
	c.caller.Audit("slowlog|reset", "", nil)
	l := &c.server.slow
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = nil
	w.ok()
}
