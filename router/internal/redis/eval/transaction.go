package eval

import (
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/command"
)

// AbortedBecause begins the error reply of an EXEC that has had no effect. The cause follows.
const AbortedBecause = "EXECABORT Transaction discarded because of: "

// Aborted returns the error reply of an EXEC that another error reply has aborted. It names the same limit.
func Aborted(cause error) error {
	return script.Exceeded(redislimit.Of(cause), "%s%s", AbortedBecause, strings.TrimPrefix(cause.Error(), "ERR "))
}

// Transaction holds the commands between MULTI and EXEC, after they have been turned into requests. Usually the
// connection sends these requests straight to the stores. Some transactions, such as those with a script, run as a
// job instead (Session.TransactionJob).
type Transaction struct {
	// Watched has one comparison for each key of WATCH. The steps run only if all comparisons hold.
	Watched []*kvpb.Compare
	Steps   []Step
	// Keys holds the watched keys and the keys of the queued commands' requests, each with its database's prefix.
	Keys [][]byte
	// Monitored holds the transaction's commands for the output of MONITOR, one per step. It is nil if no client is
	// running MONITOR.
	Monitored []MonitoredStep
}

// MonitoredStep is what MONITOR shows of one command between MULTI and EXEC.
type MonitoredStep struct {
	Invocation
	// Database is the database that is selected at this step of the transaction.
	Database *commands.Database
}

// TransactionJob returns the job of an EXEC, and the function that writes its reply.
func (s *Session) TransactionJob(t *Transaction) (*Job, commands.Reply) {
	keys, unchanged := t.Keys, false
	for _, step := range t.Steps {
		if step.script != nil {
			keys = append(keys, step.script.fullKeys...)
		}
	}
	body := func(j *Job) (err error) {
		unchanged, err = j.tx.Holds(t.Watched)
		if !unchanged {
			return err
		}
		return t.runSteps(j)
	}
	j, reply := s.newJob(keys, t.Steps, body, func(w *wire.Writer, _ []*kvpb.Response) { t.Reply(w, unchanged) })
	j.isExec = true
	return j, reply
}

// StepJob returns the job of one command outside MULTI, and the function that writes its reply.
func (s *Session) StepJob(step Step) (*Job, commands.Reply) {
	t := &Transaction{Steps: []Step{step}}
	return s.newJob(nil, t.Steps, t.runSteps, func(w *wire.Writer, _ []*kvpb.Response) { step.Reply(w, t.Steps[0].Responses) })
}

func (t *Transaction) runSteps(j *Job) error {
	for i := range t.Steps {
		if t.Monitored != nil {
			j.keepMonitorLine(t.Monitored[i].Database, t.Monitored[i].Invocation, false)
		}
		s := &t.Steps[i]
		if err := j.runStep(s); err != nil {
			return err
		}
		j.limits.publishes = j.limits.publishes || s.Publishes
		if err := j.checkLimits(); err != nil {
			return err
		}
	}
	return nil
}

// Reply writes the replies of all steps. If a watched key has changed, it writes a null array instead.
func (t *Transaction) Reply(w *wire.Writer, unchanged bool) {
	if !unchanged {
		w.NullArray()
		return
	}
	w.Array(len(t.Steps))
	for _, s := range t.Steps {
		s.Reply(w, s.Responses)
	}
}

// MayPartlyFail reports whether a store could leave the transaction half done. That happens if one command exceeds a
// limit of Miruvor while another command writes or publishes. The store would refuse only the command that exceeds
// the limit.
//
// If the result is true, the transaction must run as a job. A job commits nothing once a command has exceeded a limit
// (X31).
func (t *Transaction) MayPartlyFail() bool {
	var effectsBefore, limitBefore bool
	for i := range t.Steps {
		effects, limit := t.Steps[i].hasEffects(), t.Steps[i].mayExceedLimits()
		if (effects && limitBefore) || (limit && effectsBefore) {
			return true
		}
		effectsBefore = effectsBefore || effects
		limitBefore = limitBefore || limit
	}
	return false
}

// RereadsString reports whether many commands of the transaction read parts of the same string. Such a transaction
// should run as a job, which reads the string only once. A store may have to read or return the whole string for each
// command, and might refuse that.
func (t *Transaction) RereadsString() bool {
	reads := map[string]int{}
	for i := range t.Steps {
		for _, req := range t.Steps[i].Requests {
			if !req.ReadsPart() {
				continue
			}
			reads[string(req.Key)]++
			if reads[string(req.Key)] > command.MaxTxnReturned/command.MaxValue {
				return true
			}
		}
	}
	return false
}

// Step is one command of a transaction or a script, ready to run. A data command sets the field "Requests", an EVAL
// sets "script", and a command such as SCAN sets "listing". Any other command does its work in Step.Reply, which runs
// once after the commit.
type Step struct {
	// Requests holds the planned requests if the step is a data command.
	Requests []commands.KeyRequest
	// script is set for an EVAL or EVALSHA.
	script *Call
	// listing is set for a command on a whole database.
	listing *queuedListing
	// onLibraries is set for a step of a LibraryEdit.
	onLibraries func(*Job) error
	// Responses has one response for each request once the step has run.
	Responses []*kvpb.Response
	// Reply writes the command's reply, given the responses to its requests.
	Reply commands.Reply
	// OverLimit is set if the command was refused before running, for exceeding a limit that Redis does not have. An
	// example is Miruvor's maximum value size. It is the error reply.
	OverLimit error
	// Publishes is true if Step.Reply publishes a Pub/Sub message. The message counts as an effect of the
	// transaction, like a write. It is discarded if another command exceeds a quota or size limit.
	Publishes bool
}

// PlanStep turns a data command into a Step with its requests. The planner must not have any requests yet.
func PlanStep(p *commands.Planner, in Invocation) Step {
	p.Name, p.Refusal = in.Command.Name, nil
	reply := in.Command.Plan(p, in.Args)
	if p.Refusal != nil {
		return RefusedStep(p.Refusal, p.OverLimit)
	}
	return Step{Requests: p.Requests, Reply: reply}
}

// RefusedStep returns a Step that only replies with the given error. Set overLimit if the command has exceeded a
// limit that Redis does not have. The enclosing script or EXEC then commits nothing.
func RefusedStep(err error, overLimit bool) Step {
	s := Step{Reply: commands.Refuses(err)}
	if overLimit {
		s.OverLimit = err
	}
	return s
}

// ScriptStep returns the Step for an EVAL or EVALSHA. A transaction that contains such a step must run as a job.
func ScriptStep(call *Call) Step { return Step{script: call, Reply: call.reply} }

// ListingStep returns the step of a command on a whole database, such as SCAN. The argument proto is the RESP version
// of the reply. A transaction with such a step must run as a job.
func ListingStep(in Invocation, db *commands.Database, proto int) Step {
	listing := &queuedListing{invocation: in, database: db, proto: proto}
	return Step{listing: listing, Reply: listing.reply}
}

func (s *Step) hasEffects() bool {
	return s.Publishes || slices.ContainsFunc(s.Requests, func(req commands.KeyRequest) bool { return req.Write })
}

func (s *Step) mayExceedLimits() bool {
	return s.OverLimit != nil || slices.ContainsFunc(s.Requests, func(req commands.KeyRequest) bool { return req.MayExceed })
}

// queuedListing is a command on a whole database, such as SCAN, that was queued by MULTI.
type queuedListing struct {
	invocation Invocation
	database   *commands.Database
	// proto is the version of RESP in which the reply is encoded.
	proto int
	// output is the command's encoded reply, from the latest run of its job.
	output []byte
}

func (q *queuedListing) run(j *Job) error {
	w := wire.Writer{Proto: q.proto}
	refusal, err := j.list(q.database, &w, q.invocation)
	if err != nil {
		return err
	}
	// If the command is not allowed, abort the EXEC. The permission depends on the selected database, so it could not
	// be checked when the command was queued.
	if refusal != "" {
		return script.Error(AbortedBecause + refusal)
	}
	q.output = w.Buf
	return j.Hold(len(q.output))
}

func (q *queuedListing) reply(w *wire.Writer, _ []*kvpb.Response) { w.Raw(q.output) }
