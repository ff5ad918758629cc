package resp

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// activity is what the clients of one namespace do on this router, for INFO, LATENCY and MONITOR.
type activity struct {
	commands []commandCounts // the counters of each command, indexed by command.index
	// monitors lists the MONITOR connections, and is nil if there are none. Readers need no lock. Writers hold a.mu
	// and replace the whole list.
	monitors atomic.Pointer[[]*monitor]
	lookups  lookupTotals
	recounts recounts
	// These are running totals for INFO. "connections" counts all connections that the namespace has accepted.
	// "rejected" counts those that its connection limit has refused.
	connections, rejected atomic.Int64
	second                atomic.Int64 // Unix time of the last command; changed under mu

	mu     sync.Mutex
	errors map[string]int64 // the number of error replies for each error code, such as ERR
	slow   slowest
	// callsBefore is how many commands had run when the current second (a.second) began. "rate" is how many ran
	// during the previous second.
	callsBefore, rate int64
	peakBytes         uint64 // the highest used_memory that INFO has shown
}

type commandCounts struct{ calls, micros, rejected, failed atomic.Int64 }

// slowest summarizes the commands that SLOWLOG has recorded. The zero value means that there are none.
type slowest struct {
	at              time.Time
	latest, longest time.Duration
}

// activities holds the statistics and MONITOR connections of each namespace that has had a client on this router.
type activities struct {
	mu   sync.Mutex
	byID map[uint64]*activity
}

// activityOf returns the statistics and MONITOR connections of the namespace with the given ID. If the namespace has
// no entry yet, activityOf creates one, and also drops the entries of removed namespaces.
func (s *Server) activityOf(id uint64) *activity {
	all := &s.activities
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byID[id] == nil {
		all.byID = existing(all.byID, s.config.Guard.Policy())
		all.byID[id] = &activity{commands: make([]commandCounts, len(s.table.rows)), errors: map[string]int64{}}
	}
	return all.byID[id]
}

func existing(byID map[uint64]*activity, policy *access.Policy) map[uint64]*activity {
	kept := map[uint64]*activity{0: byID[0]}
	if policy != nil {
		for _, n := range policy.Record().Namespaces {
			kept[n.Id] = byID[n.Id]
		}
	}
	maps.DeleteFunc(kept, func(_ uint64, a *activity) bool { return a == nil })
	return kept
}

// visibleActivities returns the statistics of the namespaces that the connection may see. That is normally only its
// own namespace. A user in the root namespace with the right to monitor sees all of them.
func (c *conn) visibleActivities() []*activity {
	if !c.namespace.IsRoot() || !c.caller.Monitors() {
		return []*activity{c.meter.activity}
	}
	all := &c.server.activities
	all.mu.Lock()
	defer all.mu.Unlock()
	return slices.Collect(maps.Values(all.byID))
}

// meter counts the commands of one connection. Only the goroutine that currently owns the connection's writer may use
// it.
type meter struct {
	*activity
	// INFO counts error replies per command. The field "replying" is the command for which the next error will be
	// counted. The field is nil if the command is unknown, or has already been counted as rejected.
	replying *command
	failure  string // the error code of the reply that is being written, if any
	// refusedJob is the replying command if its job has reported a refusal at a limit, which its reply may repeat.
	refusedJob *command
	wrote      bool // the connection may have changed data since its last plain INFO
}

// recordCommand updates the statistics for CLIENT LIST and INFO.
func (c *conn) recordCommand(cmd *command) {
	c.meter.replying = cmd
	c.last.Store(cmd)
	now := time.Now()
	c.active.Store(int64(now.Sub(c.created)))
	c.meter.beginSecond(now.Unix())
	c.server.stats.commands.Add(1)
}

// idleFor returns the time since the connection's last command.
func (c *conn) idleFor() time.Duration { return time.Since(c.created) - time.Duration(c.active.Load()) }

// recordTransaction stores how many commands are queued since MULTI, so that CLIENT LIST can show the number.
func (c *conn) recordTransaction() {
	queued := int64(-1)
	if c.tx.open {
		queued = int64(len(c.tx.queue))
	}
	if c.queued.Load() != queued {
		c.queued.Store(queued)
	}
}

// accept counts an accepted command for INFO, and shows it to MONITOR. A command inside MULTI is only counted here.
// MONITOR sees it later, after EXEC has run it.
func (m *meter) accept(c *conn, cmd *command, args [][]byte) {
	m.commands[cmd.index].calls.Add(1)
	if cmd.mayWrite {
		m.wrote = true
		m.recounts.noteWrite()
	}
	if queued := c.tx.open && !cmd.immediate; !queued && !cmd.runsQueue {
		c.feedMonitors(c.database, invocation{cmd, args})
	}
}

// beginReply records a command's keyspace hits, misses and duration, just before its reply is written. Pipelined
// commands go to the shards as a batch, so the given duration is measured from the start of the batch.
func (m *meter) beginReply(c *call, took time.Duration, refs []ref, responses []*kvpb.Response) {
	m.replying, m.failure, m.refusedJob = c.cmd, "", nil
	m.lookups.add(lookupsOf(c.cmd, refs, responses))
	if c.cmd != nil && c.refs > 0 {
		m.addTime(c.cmd, took)
	}
}

func (m *meter) addTime(cmd *command, took time.Duration) {
	m.commands[cmd.index].micros.Add(took.Microseconds())
}

// rejection counts the command that is being dispatched as rejected, and returns its error reply.
func (m *meter) rejection(why error) commands.Reply {
	if m.replying != nil {
		m.commands[m.replying.index].rejected.Add(1)
	}
	return func(w *wire.Writer, _ []*kvpb.Response) {
		m.replying = nil
		w.Refuse(why)
	}
}

// fail counts an error reply.
func (m *meter) fail(text string) {
	if m.replying != nil {
		m.commands[m.replying.index].failed.Add(1)
	}
	code, _, _ := strings.Cut(text, " ")
	plain := !strings.ContainsFunc(code, func(r rune) bool { return r <= ' ' || r > '~' || r == ':' || r == '#' })
	m.mu.Lock()
	defer m.mu.Unlock()
	if !plain || code == "" || len(code) > maxErrorCodeBytes || (m.errors[code] == 0 && len(m.errors) >= maxErrorCodes) {
		code = "ERR"
	}
	m.failure = strings.Clone(code) // Copy the code, so that it does not keep the whole error text in memory.
	m.errors[m.failure]++
}

func (a *activity) recordSlow(took time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.slow = slowest{time.Now(), took, max(took, a.slow.longest)}
}

// beginSecond is called before each command. When a new second has begun, it computes how many commands ran in the
// previous second. It does so by summing the counters in a.commands, so that commands need not also increment a
// total.
func (a *activity) beginSecond(second int64) {
	if a.second.Load() == second {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	last := a.second.Load()
	// Do nothing if another connection has meanwhile advanced a.second to this second or the next.
	if second == last || second == last-1 {
		return
	}
	var calls int64
	for i := range a.commands {
		calls += a.commands[i].calls.Load()
	}
	a.rate = 0
	if second == last+1 {
		a.rate = calls - a.callsBefore
	}
	a.callsBefore = calls
	a.second.Store(second)
}

// lastSecondsCalls counts the commands of the last whole second.
func (a *activity) lastSecondsCalls(now time.Time) int64 {
	a.beginSecond(now.Unix())
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.rate
}

// notePeak records a value of used_memory, and returns the highest so far.
func (a *activity) notePeak(bytes uint64) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.peakBytes = max(a.peakBytes, bytes)
	return a.peakBytes
}
