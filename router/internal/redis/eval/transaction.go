package eval

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/command"
)

// AbortedBecause begins the error reply of an EXEC that has had no effect. The cause follows.
const AbortedBecause = "EXECABORT Transaction discarded because of: "

// Transaction is the planned form of the commands between MULTI and EXEC. The connection sends most
// transactions to the stores as requests. It turns the others into a job with Session.TransactionJob.
type Transaction struct {
	// Watched has one comparison for each key of WATCH. The steps run only if all comparisons hold.
	Watched []*kvpb.Compare
	// Steps has one step for each queued command.
	Steps []Step
	// Keys has the full keys that are watched, and those of the steps' requests.
	Keys [][]byte
	// Monitored has the command of each step if a client is running MONITOR, and is nil otherwise.
	Monitored []MonitoredStep
}

// MonitoredStep is what MONITOR shows of one step.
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

// MayPartlyFail reports whether a limit may refuse one step while another has effects. Such a transaction must
// run as a job, because a store would still apply the other steps (X31).
func (t *Transaction) MayPartlyFail() bool {
	var effectsBefore, limitBefore bool
	for i := range t.Steps {
		effects, limit := t.Steps[i].hasEffects(), t.Steps[i].mayExceedLimits()
		if effects && limitBefore || limit && effectsBefore {
			return true
		}
		effectsBefore = effectsBefore || effects
		limitBefore = limitBefore || limit
	}
	return false
}

// RereadsString reports whether many steps read parts of the same string. A store would return the whole string for
// each step, and might refuse so large a response. A job reads the string only once.
func (t *Transaction) RereadsString() bool {
	reads := map[string]int{}
	for i := range t.Steps {
		for _, req := range t.Steps[i].Requests {
			if req.Extract == nil {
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

// Step is one planned command of a transaction or a script. At most one of the fields Requests, script and listing is
// set. If none is set, the step does its work in Reply, which runs once, after the commit.
type Step struct {
	// Requests holds the planned requests if the step is a data command, such as GET.
	Requests []commands.KeyRequest
	// script is set for an EVAL or EVALSHA.
	script *Call
	// listing is set for a command on a whole database, such as SCAN.
	listing *queuedListing
	// Responses has one response for each request once the step has run.
	Responses []*kvpb.Response
	// Reply writes the command's reply, given the responses to its requests.
	Reply commands.Reply
	// OverLimit is the command's error reply if a limit refused it when it was planned, and otherwise "".
	OverLimit string
	// Publishes is set if Reply publishes a message, which counts as an effect of the transaction.
	Publishes bool
}

// PlanStep plans a command on data. The planner must not have any requests yet.
func PlanStep(p *commands.Planner, in Invocation) Step {
	p.Name, p.Refusal = in.Command.Name, ""
	reply := in.Command.Plan(p, in.Args)
	if p.Refusal != "" {
		return RefusedStep(p.Refusal, p.OverLimit)
	}
	return Step{Requests: p.Requests, Reply: reply}
}

// RefusedStep returns a step that only replies with an error. The argument overLimit says that a limit has caused the
// error.
func RefusedStep(errText string, overLimit bool) Step {
	s := Step{Reply: commands.Fails(errText)}
	if overLimit {
		s.OverLimit = errText
	}
	return s
}

// ScriptStep returns the step of an EVAL or EVALSHA. Its transaction must run as a job.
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
	return s.OverLimit != "" || slices.ContainsFunc(s.Requests, func(req commands.KeyRequest) bool { return req.MayExceed })
}

// queuedListing is a command on a whole database, such as SCAN, that was queued by MULTI.
type queuedListing struct {
	invocation Invocation
	database   *commands.Database
	// proto is the version of RESP in which the reply is encoded.
	proto int
	// output is the encoded reply of the last run.
	output []byte
}

func (q *queuedListing) run(j *Job) error {
	w := wire.Writer{Proto: q.proto}
	refusal, err := j.list(q.database, &w, q.invocation)
	if err != nil {
		return err
	}
	if refusal != "" { // The permission depends on the selected database, so it could not be checked during MULTI.
		return script.Error(AbortedBecause + refusal)
	}
	q.output = w.Buf
	return j.Hold(len(q.output))
}

func (q *queuedListing) reply(w *wire.Writer, _ []*kvpb.Response) { w.Raw(q.output) }
