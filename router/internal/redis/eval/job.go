package eval

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// jobDone is the response that tells the connection that a job has ended. The results stay in the Job.
var jobDone = &kvpb.Response{}

// Job is an EVAL, an EXEC or a command such as SORT, which runs as an optimistic transaction (T8).
//
// What these commands write depends on what they read, so they cannot be planned as requests. Instead the runner of
// package optimistic calls the job's body with a transaction that records reads and buffers writes. The runner
// commits the writes if nothing that was read has changed, and otherwise calls the body again. One such call is a
// run.
//
// A job goes through these steps:
//
//  1. The connection creates it with Session.ScriptJob, TransactionJob or CommandJob. Each also returns the function
//     that will write the reply.
//  2. The connection places the job in its pipeline (job_order.go), and submits the result of Prepare.
//  3. The runner runs the job until a run commits, a run fails, or the deadline passes.
//  4. The connection calls the reply function.
//
// Invariants:
//
//   - A run has no effect outside its transaction, and first drops the results of the previous run.
//   - Whatever must happen exactly once waits for step 4: writing the reply, charging the rate quotas, publishing a
//     script's messages, and reporting to INFO, MONITOR and the audit log.
//   - A goroutine of the runner owns the job during step 3. The connection's goroutine owns it before and after that,
//     so the job needs no lock.
type Job struct {
	session *Session
	// user is the name that the connection's user had when the job was created.
	user string
	// keys are the keys that the job has declared, with their database's prefix. The job may use other keys too.
	keys [][]byte
	// body executes the job's commands once.
	body func(*Job) error
	// commandBytes is the size of the job's command, which the connection has charged to the memory budget.
	commandBytes int
	// submission is the job as the runner sees it.
	submission optimistic.Job
	// isExec is set if the job is an EXEC. The errors of an EXEC are worded differently from those of a script.
	isExec bool

	// oneHash is true if Job.keys is not empty and all its keys have the same partition hash.
	oneHash bool
	// exclusive is set if the job may use any key, so that other commands of its pipeline must not overlap it.
	exclusive bool
	// unclassified is set if the job calls a script that the router has yet to classify. To classify a script, the
	// router observes whether its first call stays within the partition hash of its KEYS.
	unclassified *Script

	// The remaining fields describe the current run, or the last one after the job has ended.

	ctx context.Context
	tx  *optimistic.Tx
	// script is the script that is running, or that ran last. It is nil until the job has started a script.
	script *Script
	// heldBytes is the memory that the job's current run has reserved with Job.Hold, for example for replies.
	heldBytes int
	// bufferedBytes is the memory that the running script has reserved for replies to redis.call. The replies
	// reuse one buffer, so this is the size of the largest reply so far.
	bufferedBytes int
	// trafficBytes counts the bytes that the job's current run has read and written. They count towards the user's
	// rate quota.
	trafficBytes int
	// extraRequests is how many more requests to charge to the user's rate quota when the job ends. The command was
	// already charged on arrival, but a script may then use more keys than it has declared.
	extraRequests int
	// unpacedBytes measures the job's work since Job.Pace last let other jobs run. It counts the bytes that were
	// read, plus a fixed cost for each request.
	unpacedBytes int
	limits       runLimits
	storage      storageCharge
	// quotaWait limits how long the job's quota checks may block. If a storage quota is nearly full, a check may wait
	// while the router measures the user's data or evicts keys.
	quotaWait guard.Wait
	activity  Activity
	// err is the error with which the job has ended, or nil after its commit.
	err error
}

// ScriptJob returns the job of an EVAL or EVALSHA, and the function that writes its reply.
func (s *Session) ScriptJob(call *Call) (*Job, commands.Reply) {
	return s.newJob(call.fullKeys, []Step{{script: call}}, call.run, call.reply)
}

// CommandJob returns a job that runs a single command, and the function that writes its reply. The keys must include
// their database's prefix.
func (s *Session) CommandJob(keys [][]byte, step Step) (*Job, commands.Reply) {
	body := func(j *Job) error { return j.runStep(&step) }
	committed := func(w *wire.Writer, _ []*kvpb.Response) { step.Reply(w, step.Responses) }
	return s.newJob(keys, []Step{step}, body, committed)
}

// newJob returns a new job with the given steps, and the function that writes the job's reply. Each run of the job
// calls body() to execute the steps. If the job commits, the reply function calls committed().
func (s *Session) newJob(keys [][]byte, steps []Step, body func(*Job) error, committed commands.Reply) (*Job, commands.Reply) {
	j := &Job{session: s, user: s.caller.Name(), keys: keys, body: body}
	j.classify(steps)
	j.submission.Rights = j
	j.submission.Writes = slices.ContainsFunc(steps, func(step Step) bool { return step.script != nil && step.script.script.usuallyWrites() })
	if slices.ContainsFunc(steps, func(step Step) bool { return step.script != nil }) {
		j.submission.DryRunner = j
		j.submission.Reads = !slices.ContainsFunc(steps, func(step Step) bool { return step.script != nil && step.script.script.writingRuns.Load() > 0 })
	}
	if len(steps) == 1 && steps[0].script != nil {
		j.submission.Call = steps[0].script
	}
	return j, func(w *wire.Writer, _ []*kvpb.Response) { j.reply(w, committed) }
}

// Request returns a placeholder request for the job, which is never sent. The pipeline uses it to order the job among
// the other commands, by the hash tag of the job's first key.
func (j *Job) Request() commands.KeyRequest {
	req := commands.KeyRequest{WholeTag: true}
	if len(j.keys) > 0 {
		req.Key = j.keys[0]
	}
	return req
}

// IsOneCommand reports whether the job runs a command that was sent outside MULTI and scripts.
func (j *Job) IsOneCommand() bool { return !j.isExec && j.script == nil }

// DeclaresKeys reports whether the job's commands have named any key in advance.
func (j *Job) DeclaresKeys() bool { return len(j.keys) > 0 }

// SetName sets the name of the job's command, which appears in error replies.
func (j *Job) SetName(name string) { j.submission.Name = name }

// SetCommandBytes tells the job how much memory the connection holds for its command.
func (j *Job) SetCommandBytes(n int) { j.commandBytes = n }

// Prepare returns the job in the form that the runner takes, with a deadline that counts from now. The callback is
// called once, when the job has ended.
func (j *Job) Prepare(respond func(*kvpb.Response)) *optimistic.Job {
	s := &j.submission
	s.User, s.Keys = j.user, j.keys
	config := j.config()
	s.Deadline = time.Now().Add(max(config.RequestTimeout(), config.RunTime+config.RetryTime))
	s.Run = j.run
	s.Held = j.chargedBytes
	s.Done = func(err error) {
		j.ctx = nil
		j.tx = nil
		j.quotaWait = guard.Wait{}
		// Drop the references to the command's arguments. After the reply, the memory budget no longer counts them.
		// The runner may keep the job for longer, and would otherwise keep that uncounted memory alive.
		j.body, j.keys, s.Keys, s.Call = nil, nil, nil, nil
		j.storage.settle()
		j.err = err
		respond(jobDone)
	}
	return s
}

func (j *Job) config() *Config { return &j.session.evaluator.config }

// run executes the job's commands once.
func (j *Job) run(ctx context.Context, tx *optimistic.Tx) error {
	j.begin(ctx, tx)
	if err := j.body(j); err != nil {
		return err
	}
	j.Caller().NoteSpreadExcess(j.submission.Name, tx.ExcessIfSpread())
	return j.storage.reserve(j.Caller(), &j.quotaWait)
}

// begin drops the results of the previous run.
func (j *Job) begin(ctx context.Context, tx *optimistic.Tx) {
	j.release()
	j.ctx = ctx
	j.tx = tx
	j.quotaWait = guard.Wait{Arrived: time.Now(), Context: ctx, Deadline: j.submission.Deadline, Pacer: tx, StopsEviction: tx.FreezeID() != 0}
	j.trafficBytes, j.extraRequests = 0, 0
	j.limits = runLimits{}
	j.storage.settle()
}

// reply writes the reply of a job that has ended. It also reports the job to INFO and MONITOR, and charges the user's
// rate quotas. Doing that here counts the job only once, however often it has run.
func (j *Job) reply(w *wire.Writer, committed commands.Reply) {
	defer j.release()
	j.activity.Refusal = j.limits.refusal
	j.activity.Attempts, j.activity.Waited = j.submission.Attempts, j.submission.Waits.Longest()
	j.session.conn.Report(&j.activity, j.discarded())
	j.audit()
	if caller := j.Caller(); caller.Metered() {
		caller.ChargeMore(j.extraRequests, j.trafficBytes)
	}
	switch {
	case j.err == nil:
		committed(w, nil)
	case errors.As(j.err, new(script.Error)):
		w.Refuse(j.err)
	default:
		w.Refuse(commands.ReplyError(j.withContestedKey()))
	}
}

// withContestedKey returns the job's error, with the key that has kept it from committing if the caller may read that.
func (j *Job) withContestedKey() error {
	d := kvpb.DetailOf(j.err)
	if d.GetReason() != kvpb.Reason_REASON_BUSY || d.Limit != "" {
		return j.err
	}
	d = proto.CloneOf(d)
	if key := j.Caller().NameKey(j.submission.ChangedKey); key != "" {
		d.Message = "key " + key + " kept changing: " + d.Message
	} else if key := j.Caller().NameKey(j.submission.Waits.LockedKey()); key != "" {
		d.Message = "key " + key + " was locked: " + d.Message
	} else {
		return j.err
	}
	return kvpb.Error(d)
}

// Err returns the error with which the job has ended, or nil if it has committed.
func (j *Job) Err() error { return j.err }

// discarded reports whether a job that has ended is known to have had no effect.
func (j *Job) discarded() bool {
	return errors.As(j.err, new(script.Error)) || (j.err != nil && kvpb.DetailOf(j.err).GetKind() == kvpb.Kind_KIND_REFUSED)
}

// Hold reserves n bytes of the memory budget for data that the job keeps, such as a reply. The bytes are released
// when the job restarts after a conflict, or once its reply has been written.
func (j *Job) Hold(n int) error {
	if err := j.checkReplies(j.heldBytes+n, maxLargeJobBytes); err != nil {
		return err
	}
	cost := costOf(j.heldBytes+n) - costOf(j.heldBytes)
	if !j.config().Budget.TryAcquire(cost) {
		return j.tx.NoMemory(cost)
	}
	j.heldBytes += n
	return nil
}

// Held returns how many bytes of memory the job has reserved with Hold and not yet released.
func (j *Job) Held() int { return j.heldBytes }

// ReleaseTo releases the memory that the job has reserved since an earlier call of Held. The argument is the result
// of that call.
func (j *Job) ReleaseTo(held int) {
	j.config().Budget.Release(costOf(j.heldBytes) - costOf(held))
	j.heldBytes = held
}

// release frees the memory of the job's last run: all that was reserved with Hold, and the lines for MONITOR. It does
// not free the memory of the transaction.
func (j *Job) release() {
	j.ReleaseTo(0)
	j.activity.reset(j.config().Buffers)
}

// chargedBytes returns how much of the memory budget the job's command and its replies take.
func (j *Job) chargedBytes() int {
	return budget.Cost(j.commandBytes) + budget.Cost(j.bufferedBytes) + costOf(j.heldBytes)
}

// costOf returns how much the memory budget is charged for a job that holds the given number of bytes.
func costOf(heldBytes int) int { return max(0, heldBytes-freeJobBytes) }
