package resp

import (
	"bytes"
	"cmp"
	"strings"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/shard/write"
)

// runLimits keeps a limit from cutting a script or a transaction in half (X31).
//
// In Redis a command that fails does not undo the others. Programs accept that because they can rule out
// Redis's errors, such as a wrong type. They cannot rule out a quota, or a size that Redis would accept:
// a script that pops a job and then fails to store it would lose the job.
//
// So a run commits nothing if a limit has refused one of its commands. Whatever refuses a command
// calls note, and job.checkLimits follows each command. It ends the run as soon as that has both a
// refusal and an effect, in either order. A run that only reads gets the refusal as an ordinary error.
//
// The limits of the whole run, such as its time and memory, end it directly. A low disk and the
// read-only mode refuse the commit.
type runLimits struct {
	refusal   string // the first error reply that a limit has caused
	publishes bool   // the run has a message to publish after its commit
	// margin lets the running script write up to twice the quotas of keys and storage. As in Redis, a script
	// may finish once it has called a command that writes. Workers could otherwise not empty their queues.
	margin bool
}

// note takes the error reply of a limit, or "".
func (l *runLimits) note(refusal string) { l.refusal = cmp.Or(l.refusal, refusal) }

// noteLocalReply takes the reply of a command that needs no store, and so knows no job.
func (l *runLimits) noteLocalReply(reply []byte) {
	for _, refusal := range [...]string{errTooManyNames, errTooManyCommandNames} {
		if bytes.HasPrefix(reply, []byte("-"+refusal)) {
			l.note(refusal)
		}
	}
}

// noteDenial takes the error reply of a check that precedes a command, or "". Two of these stay ordinary
// errors, because Redis has them too: a missing permission, and a quota at a script's first write.
func (j *job) noteDenial(errText string) {
	switch code, _, _ := strings.Cut(errText, " "); {
	case code == "NOPERM":
	case code == "OOM" && !j.isExec && !j.limits.margin && !j.hasEffects():
	default:
		j.limits.note(errText)
	}
}

// noteResponse follows a request that the job's transaction has run.
func (j *job) noteResponse(req *commands.KeyRequest, response *kvpb.Response) {
	switch d := response.GetError(); {
	case d.GetReason() == kvpb.Reason_REASON_TOO_LARGE:
		j.limits.note(commands.TextOf(d))
	case d == nil && req.Ops && j.tx.OpRefusal().IsLimit():
		reply, _ := write.ReplyOf(response) // the response has no error
		j.limits.note(string(reply.Decode().Bytes))
	}
}

func (j *job) hasEffects() bool { return j.limits.publishes || j.tx.Wrote() }

// checkLimits returns the error that ends the run, or nil.
func (j *job) checkLimits() error {
	if j.limits.refusal == "" || !j.hasEffects() {
		return nil
	}
	return j.errDiscarded(j.limits.refusal)
}

// errDiscarded is the error of a script or a transaction that a refusal has ended.
func (j *job) errDiscarded(refusal string) error {
	if j.isExec {
		return script.Error(abortedBecause + strings.TrimPrefix(refusal, "ERR "))
	}
	return script.Error(refusal + " (the script had no effect)")
}

// admitAtQuota precedes a run. As in Redis, a script with a shebang is checked before it starts
// instead of at its first write, and the flag allow-oom leaves that check out.
func (s *scriptCall) admitAtQuota(j *job) error {
	if s.script.Shebang && !s.script.AllowOOM && !s.readOnly && !j.onTrial {
		if d := s.conn.caller.AuthorizeGrowth(j.submission.Name, &j.wait); d != nil {
			return j.errDiscarded(commands.TextOf(d))
		}
	}
	j.limits.margin = s.script.Shebang
	return nil
}
