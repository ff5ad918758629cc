package eval

import (
	"bytes"
	"cmp"
	"strings"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/write"
)

// runLimits keeps a limit from cutting a script or a transaction in half (X31).
//
// In Redis a command that fails does not undo the others. Programs accept that because they can rule out
// Redis's errors, such as a wrong type. They cannot rule out a quota, or a size that Redis would accept:
// a script that pops a task from a queue and then fails to store it would lose the task.
//
// So a run commits nothing if a limit has refused one of its commands. The code that refuses a command
// calls Job.NoteLimit, and Job.checkLimits follows each command. It ends the run as soon as the run has both
// a refusal and an effect, in either order. A run that only reads gets the refusal as an ordinary error.
//
// The limits on a whole run, such as those on its time and memory, end it directly. A low disk and the
// read-only mode refuse the commit.
type runLimits struct {
	// refusal is the first error reply that a limit has caused in this run, or "".
	refusal string
	// publishes is set if the run has a message to publish after its commit. checkLimits treats such a message like a
	// write.
	publishes bool
	// mayExceedQuota lets the running script write up to twice the quotas of keys and storage. As in Redis, a script
	// may finish once it has called a command that writes. Otherwise an application at its quota could not run the
	// scripts that drain its queues.
	mayExceedQuota bool
}

// NoteLimit records that a limit has refused a command with this error reply. It ignores "".
func (j *Job) NoteLimit(errText string) { j.limits.refusal = cmp.Or(j.limits.refusal, errText) }

// noteLocalReply checks the reply of a command that the router answers without a store, and calls NoteLimit if a
// limit has refused the command. Such a command does not know that it runs in a job, so it cannot call NoteLimit
// itself.
func (j *Job) noteLocalReply(reply []byte) {
	for _, refusal := range j.config().LimitErrors {
		if bytes.HasPrefix(reply, []byte("-"+refusal)) {
			j.NoteLimit(refusal)
		}
	}
}

// noteDenial records a refusal by the check of permissions and quotas as a limit, so that the run commits nothing. It
// ignores "". Two refusals stay ordinary errors, because Redis has them too: a missing permission, and a full quota
// at a script's first write.
func (j *Job) noteDenial(errText string) {
	switch code, _, _ := strings.Cut(errText, " "); {
	case code == "NOPERM":
	case code == "OOM" && !j.isExec && !j.limits.mayExceedQuota && !j.hasEffects():
	default:
		j.NoteLimit(errText)
	}
}

// noteResponse calls NoteLimit if a response says that its request was refused for exceeding a size limit.
func (j *Job) noteResponse(req *commands.KeyRequest, response *kvpb.Response) {
	switch d := response.GetError(); {
	case d.GetReason() == kvpb.Reason_REASON_TOO_LARGE:
		j.NoteLimit(commands.TextOf(d))
	case d == nil && req.Ops && j.tx.OpRefusal().IsLimit():
		reply, _ := write.ReplyOf(response) // ReplyOf fails only for an error response, which this is not.
		j.NoteLimit(string(reply.Decode().Bytes))
	}
}

func (j *Job) hasEffects() bool { return j.limits.publishes || j.tx.Wrote() }

// checkLimits returns an error that ends the run if a limit has refused one of the run's commands, and the run also
// writes or publishes. Otherwise it returns nil.
func (j *Job) checkLimits() error {
	if j.limits.refusal == "" || !j.hasEffects() {
		return nil
	}
	return j.errDiscarded(j.limits.refusal)
}

// errDiscarded returns the error reply of a script or a transaction that a refusal has ended.
func (j *Job) errDiscarded(refusal string) error {
	if j.isExec {
		return script.Error(AbortedBecause + strings.TrimPrefix(refusal, "ERR "))
	}
	return script.Error(refusal + " (the script had no effect)")
}

// checkQuotaAtStart refuses a script with a shebang if the user's quota is full. As in Redis, such a script
// is checked before it starts instead of at its first write, and the flag allow-oom skips that check.
func (c *Call) checkQuotaAtStart(j *Job) error {
	if c.script.Shebang && !c.script.AllowOOM && !c.readOnly {
		if d := j.Caller().AuthorizeGrowth(j.submission.Name, &j.quotaWait); d != nil {
			return j.errDiscarded(commands.TextOf(d))
		}
	}
	j.limits.mayExceedQuota = c.script.Shebang
	return nil
}

// storageCharge charges the writes of a job to the user's quotas of keys and storage. The job must do this itself,
// because its commit is sent under the router's identity and not the user's. The job reserves quota for its writes at
// the end of each run, before the commit, so a refusal leaves nothing half done.
type storageCharge struct {
	// growth is how many keys and bytes the writes of the current run may add.
	growth guard.Growth
	// reservation counts the run's new keys and bytes against the quotas until the run is committed or dropped.
	reservation *guard.Reservation
}

// add counts a write of the current run.
func (s *storageCharge) add(caller *guard.Caller, req *commands.KeyRequest, response *kvpb.Response) {
	if caller.LimitsStorage() {
		s.growth.Add(req.Request, req.Move)
		s.growth.AddDeliveries(req.Request, response)
	}
}

// reserve reserves quota for the keys and bytes that a finished run may add. If they do not fit, it returns the
// quota's error reply.
func (s *storageCharge) reserve(caller *guard.Caller, wait *guard.Wait) error {
	var d *kvpb.ErrorDetail
	s.reservation, d = caller.Reserve("commit", &s.growth, wait)
	if d != nil {
		return script.Error(commands.TextOf(d))
	}
	return nil
}

// settle ends the reservation of a run that has been committed or dropped.
func (s *storageCharge) settle() {
	s.reservation.Settle()
	*s = storageCharge{}
}
