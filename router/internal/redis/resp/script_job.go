package resp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// jobDone is the response of every job, which keeps its own results.
var jobDone = &kvpb.Response{}

// job is an EVAL, an EXEC or a composed command that runs as an optimistic transaction (T8).
//
// What these commands write depends on what they read, so they cannot be planned as requests. The
// runner of package optimistic calls body with a transaction that records reads and buffers writes.
// It commits the writes if nothing that was read has changed, and otherwise calls body again.
//
// So body must have no effect outside its transaction, and each run first drops the results of the
// previous one. What must happen once waits for the reply function: writing the reply, charging
// the quota, and publishing a script's messages.
//
// From start until the response a goroutine of the runner owns the job, before and after that
// the connection's.
type job struct {
	conn *conn
	user string
	keys [][]byte
	body func(*job) error

	commandBytes int
	isExec       bool

	submission optimistic.Job
	oneHash    bool            // of keys
	exclusive  bool            // see tagOrder
	untried    *compiledScript // a script of the job that has never run here

	// Of the current run.
	onTrial bool // see script_trial.go
	ctx     context.Context
	tx      *optimistic.Tx
	script  *compiledScript // that runs, or ran last
	held    int             // bytes of its replies
	moved   int             // bytes that it read and wrote, for quotas
	unpaid  int             // requests beyond those charged at admission, for quotas
	found   map[string]bool // see Tx.Found; nil unless a missing key is watched
	unpaced int             // see composingJob.Pace
	limits  runLimits
	storage jobStorage
	wait    guard.Wait // for its quotas
	called  scriptActivity
	err     error
}

// planJob plans a job whose body runs these steps. It may run several times; committed runs once, after the commit.
func (c *conn) planJob(keys [][]byte, steps []step, body func(*job) error, committed commands.Reply) commandPlan {
	j := &job{conn: c, user: c.caller.Name(), keys: keys, body: body}
	if c.batch.observe != nil {
		j.found = map[string]bool{}
	}
	_, j.oneHash = optimistic.HashOf(keys)
	j.exclusive = !j.oneHash
	if j.oneHash {
		for i := range steps {
			j.classify(&steps[i])
		}
	}
	j.submission.Writes = slices.ContainsFunc(steps, func(s step) bool { return s.script != nil && s.script.script.usuallyWrites() })
	if len(steps) == 1 && steps[0].script != nil {
		j.submission.Call = steps[0].script
	}
	req := commands.KeyRequest{WholeTag: true}
	if len(keys) > 0 {
		req.Key = keys[0]
	}
	r := func(w *wire.Writer, _ []*kvpb.Response) {
		defer j.release()
		j.called.reportTo(c.meter.activity, j.discarded())
		if c.caller.Metered() {
			c.caller.ChargeMore(j.unpaid, j.moved)
		}
		switch {
		case j.err == nil:
			committed(w, nil)
		case errors.As(j.err, new(script.Error)):
			w.Fail(j.err.Error())
		default:
			w.Fail(commands.TextOfError(j.err))
		}
	}
	return commandPlan{requests: []commands.KeyRequest{req}, job: j, reply: r}
}

// discarded reports whether a job that has ended is known to have had no effect.
func (j *job) discarded() bool {
	return errors.As(j.err, new(script.Error)) || j.err != nil && kvpb.DetailOf(j.err).GetKind() == kvpb.Kind_KIND_REFUSED
}

// stepAsJob plans a single command as a job.
func (c *conn) stepAsJob(keys [][]byte, s step) commandPlan {
	return c.planJob(keys, []step{s}, func(j *job) error { return j.runStep(&s) }, func(w *wire.Writer, _ []*kvpb.Response) { s.reply(w, s.responses) })
}

// prepare completes the submission when the job is about to start.
func (j *job) prepare(respond func(*kvpb.Response)) *optimistic.Job {
	s := &j.submission
	s.User, s.Keys = j.user, j.keys
	config := &j.conn.server.config
	s.Deadline = time.Now().Add(max(config.Store.Timeout(), config.RunTime+config.RetryTime))
	s.Run, s.Trial = j.run, j.runOnTrial
	s.Held = j.charged
	s.Done = func(err error) {
		j.ctx = nil
		j.tx = nil
		j.wait = guard.Wait{}
		j.body, j.keys, s.Keys, s.Call = nil, nil, nil, nil // the round may outlast the reply, and so the charge for the arguments
		j.storage.settle()
		j.err = err
		respond(jobDone)
	}
	return s
}

func (j *job) run(ctx context.Context, tx *optimistic.Tx) error {
	j.release()
	clear(j.found)
	j.ctx = ctx
	j.tx = tx
	j.wait = guard.Wait{Arrived: time.Now(), Context: ctx, Deadline: j.submission.Deadline, Pacer: tx}
	tx.Found = j.found
	j.moved, j.unpaid = 0, 0
	j.limits = runLimits{}
	j.storage.settle()
	if err := j.body(j); err != nil || j.onTrial {
		return err
	}
	return j.storage.reserve(j.conn.caller, &j.wait)
}

// runStep runs a queued command, and keeps what its reply needs.
func (j *job) runStep(s *step) error {
	if s.script != nil {
		return s.script.run(j)
	}
	if s.listing != nil {
		return s.listing.run(j)
	}
	size, err := j.execute(s)
	if err != nil {
		return err
	}
	return j.hold(size)
}

// execute runs the requests of a step, and returns the size of their responses.
func (j *job) execute(s *step) (size int, err error) {
	j.limits.note(s.overLimit)
	if err := j.prefetch(s.requests); err != nil {
		return 0, err
	}
	s.responses = s.responses[:0]
	for _, req := range s.requests {
		response := req.Known
		switch {
		case response != nil:
		case req.Derive != nil:
			response, err = req.Derive(composingJob{j})
		default:
			response, err = j.do(&req)
		}
		if err != nil {
			return 0, err
		}
		size += response.SizeVT()
		if size > maxJobReplyBytes {
			return 0, j.errRepliesTooLarge()
		}
		s.responses = append(s.responses, response)
	}
	j.moved += size
	return size, nil
}

// do runs one request whose rights have been checked.
func (j *job) do(req *commands.KeyRequest) (*kvpb.Response, error) {
	response, err := j.tx.Do(req.Request)
	if err != nil {
		return nil, err
	}
	j.noteResponse(req, response)
	j.called.lookups.count(response)
	if !j.onTrial {
		j.conn.server.sampleInJob(j.conn.caller, req.Key, req.Request, response)
	}
	if req.Write {
		j.moved += req.Request.SizeVT()
		j.storage.add(j.conn.caller, req, response)
	}
	return response, nil
}

// prefetch reads the keys of a command that has several in one step. MSET needs none of them.
func (j *job) prefetch(requests []commands.KeyRequest) error {
	if len(requests) == 0 || len(requests) == 1 && requests[0].Request.GetBatchWrite() == nil {
		return nil
	}
	var keys [][]byte
	for i := range requests {
		if req := &requests[i]; req.Request.GetPut() == nil || req.HasPrevious {
			keys = req.AppendKeys(keys)
		}
	}
	return j.tx.Prefetch(keys)
}

// hold charges n bytes until the job's reply is written.
func (j *job) hold(n int) error {
	switch {
	case j.held+n > maxJobReplyBytes:
		return j.errRepliesTooLarge()
	case !j.conn.server.budget.TryAcquire(jobCost(j.held+n) - jobCost(j.held)):
		return j.tx.NoMemory(jobCost(j.held+n) - jobCost(j.held))
	}
	j.held += n
	return nil
}

func (j *job) errRepliesTooLarge() error {
	return script.Error(fmt.Sprintf("ERR '%s' reads or returns more than %d bytes; nothing was written: ask for less at once", j.submission.Name, maxJobReplyBytes))
}

// charged is what the job holds of the budget outside its transaction.
func (j *job) charged() int { return budget.Cost(j.commandBytes) + jobCost(j.held) }

// describe takes what the batch knows of the job's command.
func (j *job) describe(c *call) {
	j.commandBytes = c.held
	if c.cmd != nil {
		j.submission.Name = c.cmd.Name
	}
}

func (j *job) release() {
	j.releaseTo(0)
	j.called.reset(j.conn.server)
}

func (j *job) releaseTo(held int) {
	j.conn.server.budget.Release(jobCost(j.held) - jobCost(held))
	j.held = held
}

func jobCost(bytes int) int { return max(0, bytes-freeJobBytes) }

// yieldToScripts delays the batch, at most once, if it writes to a tag whose scripts keep conflicting.
func (c *conn) yieldToScripts() {
	if !c.server.runner.Starving() {
		return
	}
	for _, s := range c.batch.slots[:c.batch.used] {
		for key := range s.keys() {
			if s.Write && c.server.runner.Yield(key) {
				return
			}
		}
	}
}
