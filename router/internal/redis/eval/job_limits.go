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

// runLimits keeps a script or an EXEC from being left half done when a command exceeds one of Miruvor's limits (X31).
//
// In Redis a command that fails does not undo the others. Programs accept that because they can rule out Redis's
// errors, such as a wrong type. They cannot rule out Miruvor's quotas and lower size limits. A script that pops a
// task from a queue and then fails to store it would lose the task.
//
// So a job commits nothing if one of its commands has exceeded such a limit. The code that refuses the command calls
// Job.NoteLimit. Job.checkLimits runs after each command, and aborts the job if there has been both a refusal and a
// write or published message. A job that only reads gets the refusal as an ordinary error.
//
// Other limits do not need this type. Running out of time or memory aborts the job directly. If disk space is low or
// the read-only mode is on, the whole commit is refused.
type runLimits struct {
	// refusal is the error reply of the first command that exceeded one of Miruvor's limits. It is "" if no command
	// did.
	refusal string
	// publishes is true if the job will publish a Pub/Sub message after its commit. Like a job that writes, such a
	// job must not be left half done. So Job.checkLimits aborts it if one of its commands exceeds a limit.
	publishes bool
	// mayExceedQuota is true if the running script may use twice the user's quotas on keys and bytes. Without this
	// margin, a full quota could stop even a script that frees space, such as a queue consumer.
	//
	// The flag is set after the script's first successful write, or from the start for a "#!lua" script. In the same
	// two cases, Redis lets a script exceed its memory limit.
	mayExceedQuota bool
}

// NoteLimit records the error reply of a command that has exceeded a limit which Redis does not have. The job will
// then commit nothing. An empty errText is ignored.
func (j *Job) NoteLimit(errText string) { j.limits.refusal = cmp.Or(j.limits.refusal, errText) }

// noteLocalReply inspects the reply of a command that the router has answered without a store. If the reply says that
// a limit was exceeded, it calls NoteLimit, so that the job's writes are discarded. The command cannot make that
// call, because it has no access to the job.
func (j *Job) noteLocalReply(reply []byte) {
	for _, refusal := range j.config().LimitErrors {
		if bytes.HasPrefix(reply, []byte("-"+refusal)) {
			j.NoteLimit(refusal)
		}
	}
}

// noteDenial handles the result of a command's permission and quota checks. errText is the error reply, or "" if the
// command is allowed.
//
// Most errors make the job discard all its writes. As in Redis, the job can continue after these two:
//   - A permission is missing.
//   - The quota is full at a script's first write.
func (j *Job) noteDenial(errText string) {
	switch code, _, _ := strings.Cut(errText, " "); {
	case code == "NOPERM":
	case code == "OOM" && !j.isExec && !j.limits.mayExceedQuota && !j.hasEffects():
	default:
		j.NoteLimit(errText)
	}
}

// noteResponse keeps the job from committing if the request was refused for exceeding a size limit.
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

// checkLimits keeps a job from being left half done. It returns an error, which aborts the job, if one command has
// exceeded one of Miruvor's limits and the job also writes or publishes.
func (j *Job) checkLimits() error {
	if j.limits.refusal == "" || !j.hasEffects() {
		return nil
	}
	return j.errDiscarded(j.limits.refusal)
}

// errDiscarded builds the client's error for a script or EXEC that was aborted and had no effect. "refusal" is the
// error reply of the command that caused the abort.
func (j *Job) errDiscarded(refusal string) error {
	if j.isExec {
		return script.Error(AbortedBecause + strings.TrimPrefix(refusal, "ERR "))
	}
	return script.Error(refusal + " (the script had no effect)")
}

// checkQuotaAtStart refuses to start a "#!lua" script if the user's storage quota is full. Redis does the same if its
// memory is full. The check is skipped if the call is read-only, or if the script has the flag allow-oom. A script
// without "#!lua" is checked at its first write instead.
func (c *Call) checkQuotaAtStart(j *Job) error {
	if c.script.Shebang && !c.script.AllowOOM && !c.readOnly {
		if d := j.Caller().AuthorizeGrowth(j.submission.Name, &j.quotaWait); d != nil {
			return j.errDiscarded(commands.TextOf(d))
		}
	}
	j.limits.mayExceedQuota = c.script.Shebang
	return nil
}

// storageCharge charges a job's writes to the user's quotas on keys and storage. The commit would otherwise go
// uncharged, because the router sends it under its own identity.
//
// Quota for all the writes is reserved at once, before the commit. So if the quota is full, the job writes nothing.
type storageCharge struct {
	// growth is how many keys and bytes the writes of the current run may add.
	growth guard.Growth
	// reservation holds quota for the keys and bytes that the job's writes may add. It lasts until those writes are
	// committed or discarded.
	reservation *guard.Reservation
}

// add records how many keys and bytes one of the job's writes may add, if the user has a storage quota.
func (s *storageCharge) add(caller *guard.Caller, req *commands.KeyRequest, response *kvpb.Response) {
	if caller.LimitsStorage() {
		s.growth.Add(req.Request, req.Move)
		s.growth.AddDeliveries(req.Request, response)
	}
}

// reserve reserves quota for the keys and bytes that the job's writes may add. It is called before the commit, and
// returns an error reply if the quota would be exceeded.
func (s *storageCharge) reserve(caller *guard.Caller, wait *guard.Wait) error {
	var d *kvpb.ErrorDetail
	s.reservation, d = caller.Reserve("commit", &s.growth, wait)
	if d != nil {
		return script.Error(commands.TextOf(d))
	}
	return nil
}

// settle is called once the job's writes have been committed or discarded. It ends the reservation of storage quota
// that was made for those writes.
func (s *storageCharge) settle() {
	s.reservation.Settle()
	*s = storageCharge{}
}
