package eval

import (
	"slices"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// Activity is what one run of a job has done, for INFO, MONITOR and the audit log. A job may run several times after
// conflicts, but must be counted only once. So each run collects its activity here, and only the last one is reported.
type Activity struct {
	// Calls counts the Redis commands that the job's scripts have called. It has one entry per command name.
	Calls []CallCounts
	// inlineCalls is the initial backing array of the field Calls. Most scripts use few commands, and so need no
	// allocation.
	inlineCalls [4]CallCounts
	// Lookups counts the reads that found their key and those that did not, for INFO's keyspace hits and misses.
	Lookups commands.Lookups
	// Refusal is the first error that was passed to Job.NoteLimit. RefusedCall is the script's command that got it, if
	// any.
	Refusal     error
	RefusedCall *Command
	// Attempts and Waited explain a job that was slow. Waited may be nil.
	Attempts int
	Waited   *kvpb.Wait

	// Lines holds the job's commands, formatted for MONITOR. It is empty unless a client is running MONITOR.
	Lines []MonitorLine
	// lineBytes is the memory that the field Lines takes. It is charged to Config.Buffers.
	lineBytes int
	// SkippedLines counts the commands that MONITOR will not show, for lack of memory. Once one line does not fit,
	// all later lines are skipped too.
	SkippedLines int

	// effects wait for the commit, and then go to the audit log.
	effects []effect
}

type effect struct{ action, target string }

// effectBytes is the memory of an effect without its target, with room for the growth of the slice.
const effectBytes = 64

// NoteEffect keeps an effect of the current run for the audit log. So a job that runs again records it once, and one that
// commits nothing not at all.
func (j *Job) NoteEffect(action, target string) error {
	if j.tx.Dry() {
		return nil
	}
	j.activity.effects = append(j.activity.effects, effect{action, target})
	return j.Hold(effectBytes + len(target))
}

// audit records the effects of a job that has ended. They count as failed if the outcome of its commit is unknown.
func (j *Job) audit() {
	if j.discarded() {
		return
	}
	for _, e := range j.activity.effects {
		j.Caller().Audit(e.action, &guard.Effect{Target: e.target, Err: j.err})
	}
}

// CallCounts counts how often one run of a job has called one Redis command. The counts are added to INFO
// commandstats.
type CallCounts struct {
	// Index identifies the counted command by its position in the command table.
	Index int32
	// Calls counts the calls that ran, and Failed counts those of them that replied with an error.
	Calls, Failed int32
	// Rejected counts the calls that were refused before they ran.
	Rejected int32
}

// countCall counts one call of a command for INFO commandstats. If the reply is an error, the call also counts as
// failed.
func (a *Activity) countCall(cmd *Command, reply []byte) {
	counts := a.countsOf(cmd)
	counts.Calls++
	if len(reply) > 0 && reply[0] == '-' {
		counts.Failed++
	}
}

// countRejected counts a command that was refused before it ran.
func (a *Activity) countRejected(cmd *Command) { a.countsOf(cmd).Rejected++ }

func (a *Activity) countsOf(cmd *Command) *CallCounts {
	index := int32(cmd.Index)
	if i := slices.IndexFunc(a.Calls, func(c CallCounts) bool { return c.Index == index }); i >= 0 {
		return &a.Calls[i]
	}
	if a.Calls == nil {
		a.Calls = a.inlineCalls[:0]
	}
	a.Calls = append(a.Calls, CallCounts{Index: index})
	return &a.Calls[len(a.Calls)-1]
}

// keepMonitorLine formats a command for MONITOR, and saves the line until the job has ended. Once a line does not fit
// into memory, all later lines of the job are skipped too. So the job's output may be cut short, but has no gaps.
func (j *Job) keepMonitorLine(db *commands.Database, in Invocation, inScript bool) {
	a, conn := &j.activity, j.session.conn
	if !conn.Monitored(in.Command) {
		return
	}
	if a.SkippedLines > 0 {
		a.SkippedLines++
		return
	}
	line := conn.MonitorLine(db, in, inScript)
	if a.lineBytes+line.Bytes() > j.config().MaxMonitorBytes || !j.config().Buffers.TryAcquire(line.Bytes()) {
		a.SkippedLines++
		return
	}
	a.Lines = append(a.Lines, line)
	a.lineBytes += line.Bytes()
}

// reset forgets the activity of the last run, and releases the memory of its lines for MONITOR.
func (a *Activity) reset(buffers *budget.Budget) {
	if a.lineBytes > 0 {
		buffers.Release(a.lineBytes)
	}
	a.Calls, a.Lines, a.effects = a.Calls[:0], nil, nil
	a.lineBytes, a.SkippedLines = 0, 0
	a.Lookups = commands.Lookups{}
	a.Refusal, a.RefusedCall = nil, nil
}
