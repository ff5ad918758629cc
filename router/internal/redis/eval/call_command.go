package eval

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/write"
)

// callCommand implements redis.call and redis.pcall. It writes the command's reply, which may be an error reply, to
// scratch.writer, from where the script reads it. A returned error ends the whole run.
func (c *Call) callCommand(j *Job, scratch *callScratch, args [][]byte) error {
	if j.tx.Dry() {
		return c.dryCommand(j, scratch, args)
	}
	w := &scratch.writer
	withinLimits := j.limits.refusal == nil
	cmd, rejection := c.find(args)
	in, db := Invocation{cmd, args}, c.selected
	if rejection == nil {
		rejection = c.permit(j, in)
		j.noteDenial(rejection)
	}
	var err error
	if rejection == nil {
		rejection, err = c.execute(j, scratch, in)
	}
	if rejection != nil {
		w.Refuse(rejection)
	}
	if withinLimits && j.limits.refusal != nil {
		j.activity.RefusedCall = cmd
	}
	switch {
	case cmd == nil:
	case rejection != nil:
		j.activity.countRejected(cmd)
	default:
		j.activity.countCall(cmd, w.Buf)
		j.keepMonitorLine(db, in, true)
	}
	if err != nil {
		return err
	}
	if !j.limits.mayExceedQuota && w.Buf[0] != '-' && cmd.HasFlag("write") {
		j.limits.mayExceedQuota = true
	}
	return j.checkLimits()
}

// find returns the command if this script may call it, and otherwise the error reply.
func (c *Call) find(args [][]byte) (*Command, error) {
	cmd, err := c.session.conn.Find(args)
	if unknown, ok := errors.AsType[UnknownCommand](err); ok {
		return nil, errUnknownInScript(args[:unknown.Words])
	}
	switch {
	case err != nil:
		return nil, script.Error("ERR Wrong number of args calling Redis command from script")
	case cmd.Kind == Forbidden:
		return nil, script.Error("ERR This Redis command is not allowed from script")
	case c.readOnly && (cmd.HasFlag("write") || cmd.Kind == Publishing):
		return nil, script.Error("ERR Write commands are not allowed from read-only scripts.")
	}
	return cmd, nil
}

// errUnknownInScript returns Redis's error for an unknown command, with the command's name added. The script may come
// from a library, whose users cannot otherwise tell which command it called.
func errUnknownInScript(words [][]byte) error {
	var name []string
	for _, word := range words {
		name = append(name, commands.Shown(word, 64))
	}
	return script.Error("ERR Unknown Redis command called from script: " + strconv.Quote(strings.Join(name, " ")))
}

// permit checks the user's permissions for a command, and returns the error reply or nil. For a data command such as
// GET, it checks only the command itself. executePlanned checks the keys later, once it has built the command's
// requests.
func (c *Call) permit(j *Job, in Invocation) error {
	if in.Command.Kind == Planned {
		return commands.Plain(c.session.conn.PermitCommand(in.Command))
	}
	return c.session.conn.Permit(in, &j.quotaWait)
}

// execute runs a command and writes its reply. If the user may not use the command's keys, it writes
// nothing and returns the error reply.
func (c *Call) execute(j *Job, scratch *callScratch, in Invocation) (rejection, err error) {
	w := &scratch.writer
	if in.Command.Name == "time" {
		j.replyTime(w)
		return nil, nil
	}
	switch in.Command.Kind {
	case Planned:
		return c.executePlanned(j, scratch, in)
	case Selecting:
		c.selectDatabase(j, w, in.Args[1])
	case Listing:
		return nil, c.list(j, w, in)
	case Publishing:
		return nil, c.publishAfterCommit(j, w, in)
	default:
		w.OnLimit = j.NoteLimit // The command has no access to the job.
		c.session.conn.Run(w, in)
		w.OnLimit = nil
	}
	return nil, nil
}

// replyTime runs TIME for a script.
func (j *Job) replyTime(w *wire.Writer) {
	now := j.tx.NowMicros()
	w.Array(2)
	w.Text(strconv.FormatInt(now/1e6, 10))
	w.Text(strconv.FormatInt(now%1e6, 10))
}

// executePlanned runs a data command in the job's transaction.
func (c *Call) executePlanned(j *Job, scratch *callScratch, in Invocation) (rejection, err error) {
	step := scratch.plan(j.Caller(), c.selected, in, j.tx.Seed())
	if errText := j.permit(in.Command.Name, step.Requests); errText != "" {
		return script.Error(errText), nil
	}
	size, err := j.execute(step)
	if err == nil && c.tracker != nil {
		err = c.tracker.Record(j, c.selected, in)
	}
	if err != nil {
		return nil, err
	}
	if in.Command.ReadsTTL {
		j.tx.SawTTL(step.Requests[0].Key)
	}
	c.recordUsedKeys(j, step.Requests)
	if err := j.chargeReply(size); err != nil {
		return nil, err
	}
	scratch.writer.Buf = slices.Grow(scratch.writer.Buf, size+size/16) // growing by appends would copy a large reply five times
	step.Reply(&scratch.writer, step.Responses)
	return nil, nil
}

// recordUsedKeys adds the keys of the requests to c.usedKeys, so that they count towards the user's rate quota. It
// does nothing if the user has no such quota.
func (c *Call) recordUsedKeys(j *Job, requests []commands.KeyRequest) {
	if c.usedKeys == nil {
		return
	}
	for _, req := range requests {
		if req.Known == nil {
			c.recordUsedKey(j, req.Key)
		}
		for _, w := range req.Request.GetBatchWrite().GetWrites() {
			c.recordUsedKey(j, write.Of(w).Key)
		}
	}
}

// recordUsedKey counts a key that the script uses towards the user's rate quota. Each distinct key costs one request.
// Only the first optimistic.MaxKeys keys are remembered, so a key beyond those costs one request per use.
func (c *Call) recordUsedKey(j *Job, key []byte) {
	switch {
	case c.usedKeys[string(key)]:
	case len(c.usedKeys) < optimistic.MaxKeys:
		c.usedKeys[string(key)] = true
	default:
		j.ChargeRequests(1)
	}
}

// chargeReply charges the memory budget for a reply to redis.call. All replies of a run share one buffer,
// so only the largest counts.
func (j *Job) chargeReply(size int) error {
	size = max(size, j.bufferedBytes)
	if !j.config().Budget.TryGrow(j.bufferedBytes, size) {
		return j.tx.NoMemory(budget.Cost(size) - budget.Cost(j.bufferedBytes))
	}
	j.bufferedBytes = size
	return nil
}

// selectDatabase runs SELECT for a script. The database stays selected until this run of the script ends.
func (c *Call) selectDatabase(j *Job, w *wire.Writer, number []byte) {
	db, err := c.selected.Select(j.Caller(), "select", number)
	if err != nil {
		// Miruvor may refuse a database number that Redis accepts. A script does not expect that error, and could be
		// left half done. So in that case, call NoteLimit to discard all of the script's writes.
		if commands.IsDatabase(number) {
			j.NoteLimit(err)
		}
		w.Refuse(err)
		return
	}
	c.selected = db
	w.OK()
}

// list runs a command that covers a whole database, such as SCAN, for a script.
//
// It fails if the client's pipeline has concurrent commands on other partition hashes than the script's. SCAN could
// otherwise see those commands take effect out of order. The check is skipped in a one-shard namespace, where all
// keys have the same hash.
func (c *Call) list(j *Job, w *wire.Writer, in Invocation) error {
	if !c.selected.Namespace.OneShard() {
		if err := j.enterAllHashes(); err != nil {
			return err
		}
	}
	refusal, err := j.list(c.selected, w, in)
	if err != nil {
		return err
	}
	j.noteDenial(commands.Plain(refusal))
	return j.chargeReply(len(w.Buf))
}

// publishAfterCommit handles a script's call of PUBLISH or a similar command. The message is held back until the
// script has committed. The script gets a reply at once, as if the message had been published.
func (c *Call) publishAfterCommit(j *Job, w *wire.Writer, in Invocation) error {
	c.session.conn.Preview(w, in)
	c.afterCommit = append(c.afterCommit, in)
	j.limits.publishes = true
	j.trafficBytes += commands.ArgBytes(in.Args)
	return j.Hold(commands.QueuedBytes(in.Args))
}

// callScratch is reusable working memory for redis.call. Its content is needed only until the script has read the
// command's reply. A running script uses one callScratch for all its commands, and takes it from a pool.
type callScratch struct {
	writer  wire.Writer
	planner commands.Planner
	step    Step
}

var callScratches = sync.Pool{New: func() any { return &callScratch{} }}

// plan plans a command like PlanStep, but reuses the memory of the callScratch. The returned step is valid until the
// next call of this method.
func (s *callScratch) plan(caller *guard.Caller, db *commands.Database, in Invocation, seed uint64) *Step {
	s.reset()
	s.planner.Caller, s.planner.Database, s.planner.Seed = caller, db, uint32(seed)
	planned := PlanStep(&s.planner, in)
	s.step.Requests, s.step.Reply = planned.Requests, planned.Reply
	s.step.OverLimit = planned.OverLimit
	return &s.step
}

// reset drops all references to the last command, so that the pool does not keep its values alive.
func (s *callScratch) reset() {
	s.planner.Reset()
	s.planner.Caller = nil
	responses := s.step.Responses
	if cap(responses) > maxScratchResponses {
		responses = nil
	}
	clear(responses)
	s.step = Step{Responses: responses[:0]}
}

// release returns s to its pool for reuse, unless its reply buffer has grown beyond maxScratchBytes.
func (s *callScratch) release() {
	s.reset()
	if cap(s.writer.Buf) <= maxScratchBytes {
		callScratches.Put(s)
	}
}
