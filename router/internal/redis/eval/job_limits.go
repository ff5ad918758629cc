package eval

import (
	"cmp"
	"strings"

	"github.com/miruvor/miruvor/internal/redislimit"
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
	// refusal is the error reply of the first command that exceeded one of Miruvor's limits. It is nil if no command
	// did.
	refusal error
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
// then commit nothing. A nil error is ignored.
func (j *Job) NoteLimit(refusal error) { j.limits.refusal = cmp.Or(j.limits.refusal, refusal) }

// noteDenial handles the result of a command's permission and quota checks. The argument is the error reply, or nil if the
// command is allowed.
//
// Most errors make the job discard all its writes. As in Redis, the job can continue after these two:
//   - A permission is missing.
//   - The quota is full at a script's first write.
func (j *Job) noteDenial(denial error) {
	if denial == nil {
		return
	}
	switch code, _, _ := strings.Cut(denial.Error(), " "); {
	case code == "NOPERM":
	case code == "OOM" && !j.isExec && !j.limits.mayExceedQuota && !j.hasEffects():
	default:
		j.NoteLimit(denial)
	}
}

// noteResponse keeps the job from committing if the request was refused for exceeding a size limit.
func (j *Job) noteResponse(req *commands.KeyRequest, response *kvpb.Response) {
	switch d := response.GetError(); {
	case d.GetReason() == kvpb.Reason_REASON_TOO_LARGE, d != nil && j.tx.OpRefusal().IsLimit():
		j.NoteLimit(commands.ErrorOf(d))
	case d == nil && req.Ops && j.tx.OpRefusal().IsLimit():
		reply, _ := write.ReplyOf(response) // ReplyOf fails only for an error response, which this is not.
		j.NoteLimit(reply.Err())
	}
}

func (j *Job) hasEffects() bool { return j.limits.publishes || j.tx.Wrote() }

// checkLimits keeps a job from being left half done. It returns an error, which aborts the job, if one command has
// exceeded one of Miruvor's limits and the job also writes or publishes.
func (j *Job) checkLimits() error {
	if j.limits.refusal == nil || !j.hasEffects() {
		return nil
	}
	return j.errDiscarded(j.limits.refusal)
}

// errDiscarded builds the client's error for a script or EXEC that was aborted and had no effect. "refusal" is the
// error reply of the command that caused the abort.
func (j *Job) errDiscarded(refusal error) error {
	if j.isExec {
		return Aborted(refusal)
	}
	return script.Exceeded(redislimit.Of(refusal), "%v (the script had no effect)", refusal)
}

// checkQuotaAtStart refuses to start a "#!lua" script if the user's storage quota is full. Redis does the same if its
// memory is full. The check is skipped if the call is read-only, or if the script has the flag allow-oom. A script
// without "#!lua" is checked at its first write instead.
func (c *Call) checkQuotaAtStart(j *Job) error {
	if c.script.Shebang && !c.script.AllowOOM && !c.readOnly && !j.tx.Dry() {
		if d := j.Caller().AuthorizeGrowth(j.submission.Name, &j.quotaWait); d != nil {
			return j.errDiscarded(commands.ErrorOf(d))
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
	switch {
	case !caller.LimitsStorage():
	case req.Sparse:
		s.growth.AddSparse(req.Request)
	default:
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
		return script.Error(commands.ErrorOf(d).Error())
	}
	return nil
}

// settle is called once the job's writes have been committed or discarded. It ends the reservation of storage quota
// that was made for those writes.
func (s *storageCharge) settle() {
	s.reservation.Settle()
	*s = storageCharge{}
}
