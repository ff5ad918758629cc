package resp

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// commandTotals holds the statistics of one command, summed over namespaces.
type commandTotals struct{ calls, micros, rejected, failed int64 }

// commandTotals returns the statistics of each command, summed over the namespaces that the connection may see. The
// result is indexed by command.index.
func (c *conn) commandTotals() []commandTotals {
	totals := make([]commandTotals, len(c.server.table.rows))
	for _, a := range c.visibleActivities() {
		for i := range totals {
			t, counts := &totals[i], &a.commands[i]
			t.calls += counts.calls.Load()
			t.micros += counts.micros.Load()
			t.rejected += counts.rejected.Load()
			t.failed += counts.failed.Load()
		}
	}
	return totals
}

func (c *conn) errorCounts() map[string]int64 {
	byCode := map[string]int64{}
	for _, a := range c.visibleActivities() {
		a.mu.Lock()
		for code, n := range a.errors {
			byCode[code] += n
		}
		a.mu.Unlock()
	}
	return byCode
}

func (c *conn) infoCommandStats(_ bool) (rows []string) {
	for i, t := range c.commandTotals() {
		if t.calls+t.rejected > 0 {
			rows = append(rows, "cmdstat_"+c.server.table.rows[i].Name, fmt.Sprintf("calls=%d,usec=%d,usec_per_call=%.2f,rejected_calls=%d,failed_calls=%d",
				t.calls, t.micros, float64(t.micros)/float64(max(1, t.calls)), t.rejected, t.failed))
		}
	}
	return rows
}

func (c *conn) infoErrorStats(_ bool) (rows []string) {
	byCode := c.errorCounts()
	for _, code := range slices.Sorted(maps.Keys(byCode)) {
		rows = append(rows, "errorstat_"+code, "count="+itoa(byCode[code]))
	}
	return rows
}

func (c *conn) infoOwnStats() []string {
	var calls, failures int64
	for _, t := range c.commandTotals() {
		calls += t.calls
	}
	for _, n := range c.errorCounts() {
		failures += n
	}
	return []string{
		"total_connections_received", itoa(c.meter.connections.Load()), "rejected_connections", itoa(c.meter.rejected.Load()),
		"total_commands_processed", itoa(calls), "total_error_replies", itoa(failures),
	}
}

func (c *conn) infoTraffic() []string {
	var rate, hits, misses int64
	for _, a := range c.visibleActivities() {
		rate += a.lastSecondsCalls(time.Now())
		hits += a.lookups.hits.Load()
		misses += a.lookups.misses.Load()
	}
	return []string{"instantaneous_ops_per_sec", itoa(rate), "keyspace_hits", itoa(hits), "keyspace_misses", itoa(misses)}
}

// infoKeyspace returns the Keyspace section of INFO. It shows only the databases in which the user may read every
// key, unless the user has the right to monitor the cluster.
func (c *conn) infoKeyspace(named bool) (rows []string) {
	var visible []int
	readable, _ := c.caller.ReadableSpans() // after an error, no keys count as readable
	monitors := c.caller.Monitors()
	for db := range keyspace.Databases {
		if monitors || readable.Covers(spansOf(c.namespace.Database(db))) {
			visible = append(visible, db)
		}
	}
	if len(visible) == 0 {
		return nil
	}
	size := c.infoSize(named)
	for _, db := range visible {
		if a := size.Databases[db]; a.Keys > 0 {
			rows = append(rows, fmt.Sprint("db", db), fmt.Sprintf("keys=%d,expires=%d,avg_ttl=%d", a.Keys, a.Expiring, a.AverageTTL.Milliseconds()))
		}
	}
	return rows
}

func spansOf(k keyspace.Keyspace) (spans guard.Spans) {
	for _, r := range k.Ranges() {
		spans = append(spans, guard.Span(r))
	}
	return spans
}

// latencyEvent is the only event that LATENCY reports. It stands for a command that SLOWLOG has recorded.
const latencyEvent = "command"

func latencyCommand() command {
	sub := func(name string, arity int, tips, summary string, run func(*conn, *wire.Writer, [][]byte)) command {
		return command{
			Row: commands.Row{
				Name: "latency|" + name, Arity: arity, Flags: "admin noscript loading stale", Categories: "admin dangerous",
				Tips: tips, Group: "server", Since: "2.8.13", Complexity: "O(1)", Summary: summary,
			},
			local: run, ownOnly: true,
		}
	}
	latest := sub("latest", 2, "nondeterministic_output request_policy:all_nodes response_policy:special",
		"Get the latest and the longest slow command's time", runLatencyLatest)
	latest.anyUser = true // Let every user run LATENCY LATEST. Metrics exporters send it, and its reply holds no secret.
	latest.unaudited = changesNothing
	reset := sub("reset", -2, "request_policy:all_nodes response_policy:all_succeeded", "Forget the slow commands", nil)
	reset.administers = runLatencyReset
	usage := sub("help", 2, "", "List the subcommands", help("LATENCY",
		"LATEST", "Get when the latest slow command ended, its time and the longest time, in milliseconds.", "RESET [<event> ...]", "Forget them."))
	usage.Flags, usage.Categories = "loading stale", ""
	return command{
		Row:  commands.Row{Name: "latency", Arity: -2, Group: "server", Since: "2.8.13", Complexity: "Depends on subcommand.", Summary: "Commands about latency"},
		subs: []command{latest, reset, usage},
	}
}

func runLatencyLatest(c *conn, w *wire.Writer, _ [][]byte) {
	var all slowest
	for _, a := range c.visibleActivities() {
		a.mu.Lock()
		if a.slow.at.After(all.at) {
			all.at, all.latest = a.slow.at, a.slow.latest
		}
		all.longest = max(all.longest, a.slow.longest)
		a.mu.Unlock()
	}
	if all.at.IsZero() {
		w.Array(0)
		return
	}
	w.Array(1)
	w.Array(4)
	w.Text(latencyEvent)
	w.Int(all.at.Unix())
	w.Int(all.latest.Milliseconds())
	w.Int(all.longest.Milliseconds())
}

func runLatencyReset(c *conn, w *wire.Writer, args [][]byte) *guard.Effect {
	if len(args) > 2 && !slices.ContainsFunc(args[2:], func(event []byte) bool { return string(event) == latencyEvent }) {
		w.Int(0)
		return nil
	}
	found := false
	for _, a := range c.visibleActivities() {
		a.mu.Lock()
		found = found || !a.slow.at.IsZero()
		a.slow = slowest{}
		a.mu.Unlock()
	}
	w.Truth(found)
	return &guard.Effect{}
}
