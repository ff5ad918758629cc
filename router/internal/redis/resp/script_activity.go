package resp

import (
	"slices"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
)

// scriptActivity is what the scripts of a job have called, for INFO commandstats and MONITOR. A job may
// run several times, so it reports only its last run, with its reply.
type scriptActivity struct {
	counts  []callCounts
	room    [4]callCounts // of counts; most scripts use few commands
	lookups lookups

	lines   []*monitorLine // only while there is a monitor
	bytes   int            // of lines, charged to the server's buffers
	skipped int            // calls after the last of lines
}

type callCounts struct{ index, calls, rejected, failed int32 }

// reject counts a call that does not run.
func (a *scriptActivity) reject(cmd *command) { a.countsOf(cmd).rejected++ }

// record counts a call that has run in a database, and has this reply.
func (a *scriptActivity) record(c *conn, db *commands.Database, in invocation, reply []byte) {
	counts := a.countsOf(in.cmd)
	counts.calls++
	if len(reply) > 0 && reply[0] == '-' {
		counts.failed++
	}
	a.show(c, db, "lua", in)
}

// show keeps the line of a command for the monitors. client is "lua" or the address of the connection.
func (a *scriptActivity) show(c *conn, db *commands.Database, client string, in invocation) {
	if c.meter.monitors.Load() == nil || in.cmd.HasFlag("admin") {
		return
	}
	if a.skipped > 0 {
		a.skipped++
		return
	}
	line := newMonitorLine(c.namespace, db, client, in)
	if a.bytes+line.bytes > maxMonitorBytes || !c.server.buffers.TryAcquire(line.bytes) {
		a.skipped++
		return
	}
	a.lines = append(a.lines, line)
	a.bytes += line.bytes
}

func (a *scriptActivity) countsOf(cmd *command) *callCounts {
	index := int32(cmd.index)
	if i := slices.IndexFunc(a.counts, func(c callCounts) bool { return c.index == index }); i >= 0 {
		return &a.counts[i]
	}
	if a.counts == nil {
		a.counts = a.room[:0]
	}
	a.counts = append(a.counts, callCounts{index: index})
	return &a.counts[len(a.counts)-1]
}

// reportTo shows monitors nothing of a run that was discarded.
func (a *scriptActivity) reportTo(to *activity, discarded bool) {
	to.lookups.add(a.lookups)
	for _, c := range a.counts {
		total := &to.commands[c.index]
		total.calls.Add(int64(c.calls))
		if c.rejected+c.failed > 0 {
			total.rejected.Add(int64(c.rejected))
			total.failed.Add(int64(c.failed))
		}
	}
	monitors := to.monitors.Load()
	if monitors == nil || discarded {
		return
	}
	for _, m := range *monitors {
		m.add(a.skipped, a.lines...)
	}
}

func (a *scriptActivity) reset(s *Server) {
	if a.bytes > 0 {
		s.buffers.Release(a.bytes)
	}
	a.counts, a.lines = a.counts[:0], nil
	a.bytes, a.skipped = 0, 0
	a.lookups = lookups{}
}
