package resp

import (
	"errors"
	"strconv"
	"strings"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/write"
)

const errNoScript = "NOSCRIPT No matching script. Please use EVAL."

func evalCommands() []command {
	rows := []command{
		{Row: commands.Row{Name: "eval", Since: "2.6.0", Summary: "Run a Lua script"}},
		{Row: commands.Row{Name: "evalsha", Since: "2.6.0", Summary: "Run a stored script"}, bySHA: true},
		{Row: commands.Row{Name: "eval_ro", Since: "7.0.0", Flags: "readonly ", Summary: "Run a Lua script that only reads"}},
		{Row: commands.Row{Name: "evalsha_ro", Since: "7.0.0", Flags: "readonly ", Summary: "Run a stored script that only reads"}, bySHA: true},
	}
	for i := range rows {
		row := &rows[i]
		row.Arity = -3
		row.Keys = commands.NumKeysAt(2)
		row.runsScript = true
		row.Flags += "noscript stale skip_monitor no_mandatory_keys movablekeys"
		row.Group = "scripting"
		row.Categories = "scripting"
		row.Complexity = "Depends on the script."
		row.control = func(c *conn, q wire.Command) { runEval(c, row, q) }
	}
	return rows
}

func runEval(c *conn, cmd *command, q wire.Command) {
	call, errText := c.parseEval(invocation{cmd, q.Args}, c.database)
	if errText != "" {
		c.addReply(commands.Fails(errText), q.Bytes)
		return
	}
	if c.batch.tags.trying == call.script {
		c.executeBatch() // its first call shows whether the others may run concurrently
	}
	c.addPlan(c.planJob(call.fullKeys, []step{{script: call}}, call.run, call.reply), q.Bytes)
}

// scriptCall is one call of a script, as a job or as a step of one.
type scriptCall struct {
	conn       *conn
	script     *compiledScript
	keys, args [][]byte
	fullKeys   [][]byte
	database   *commands.Database // in which each run begins
	proto      int
	readOnly   bool
	tracking   *scriptTracking // nil without CLIENT TRACKING

	selected *commands.Database // by the run
	buffered int                // bytes of the run's largest reply to redis.call, charged to the budget
	used     map[string]bool    // keys of the run; nil unless a quota applies
	killed   bool               // by SCRIPT KILL, so a conflict must not start it again

	// Results of the last run.
	output      []byte
	afterCommit []invocation
	wrote       bool
}

func (c *conn) parseEval(in invocation, db *commands.Database) (call *scriptCall, errText string) {
	readOnly := in.cmd.HasFlag("readonly")
	if in.cmd.bySHA && len(in.args[1]) != shaLength {
		return nil, errNoScript
	}
	keys, errText := commands.ParseCountedKeys(in.args)
	if errText != "" {
		return nil, errText
	}
	var s *compiledScript
	var err error
	if in.cmd.bySHA {
		s, err = c.server.scripts.find(c.caller.Owner(), wire.Lower(in.args[1]))
	} else {
		s, err = c.server.scripts.add(c.caller.Owner(), in.args[1], false)
	}
	switch {
	case err != nil:
		return nil, err.Error()
	case s == nil:
		return nil, errNoScript
	case readOnly && s.Shebang && !s.NoWrites:
		return nil, "ERR Can not execute a script with write flag using *_ro command."
	}
	return &scriptCall{
		conn: c, script: s, keys: keys, args: in.args[3+len(keys):], proto: c.writer.Proto, readOnly: readOnly || s.NoWrites,
		fullKeys: db.Keys(keys), database: db, tracking: c.trackScript(),
	}, ""
}

func (s *scriptCall) run(j *job) (err error) {
	if s.killed {
		return script.ErrKilled
	}
	if s.conn.caller.Metered() {
		s.used = map[string]bool{}
	}
	if s.tracking != nil {
		s.tracking.beginRun()
	}
	if err := s.admitAtQuota(j); err != nil {
		return err
	}
	server := s.conn.server
	scratch := callScratches.Get().(*callScratch)
	defer scratch.release()
	s.afterCommit, s.selected = nil, s.database
	j.script = s.script
	allowed := s.allowed
	if j.onTrial {
		allowed = nil
	}
	s.output, err = server.engine.Run(j.ctx, s.script.Script, script.Request{
		Keys: s.keys, Args: s.args, Proto: s.proto, Allowed: allowed, Quiet: j.onTrial,
		Pacer: j.tx, Wide: j.tx.Wide, OnLimit: j.limits.note, Owner: s.conn.caller.Owner(),
		Call: func(args [][]byte, proto int) ([]byte, error) {
			w := &scratch.writer
			w.Buf, w.Proto = w.Buf[:0], proto
			err := s.call(j, scratch, args)
			return w.Buf, err
		},
	}, nil)
	server.budget.Release(budget.Cost(s.buffered))
	admitted := max(1, len(s.keys))
	j.unpaid += max(0, len(s.used)+len(s.afterCommit)-admitted)
	s.buffered = 0
	s.used = nil
	s.killed = errors.Is(err, script.ErrKilled)
	j.limits.margin = false
	if err == nil {
		err = j.checkLimits()
	}
	if err == nil && !j.onTrial {
		s.script.noteRun(j)
		s.wrote = j.tx.Wrote()
		err = j.hold(len(s.output))
	}
	if err != nil {
		s.output, s.afterCommit = nil, nil
	}
	return err
}

// call is redis.call. The script sees what it writes to the scratch; an error ends the job.
func (s *scriptCall) call(j *job, scratch *callScratch, args [][]byte) error {
	w := &scratch.writer
	cmd, errText := s.find(args)
	if errText == "" && !j.onTrial {
		errText = s.permit(cmd, args)
		j.noteDenial(errText)
	}
	in, db := invocation{cmd, args}, s.selected
	var err error
	if errText == "" {
		errText, err = s.execute(j, scratch, in)
	}
	if errText != "" {
		w.Fail(errText)
	}
	switch {
	case j.onTrial, cmd == nil:
	case errText != "":
		j.called.reject(cmd)
	default:
		j.called.record(s.conn, db, in, w.Buf)
	}
	if err != nil {
		return err
	}
	if !j.limits.margin && w.Buf[0] != '-' && cmd.HasFlag("write") {
		j.limits.margin = true
	}
	return j.checkLimits()
}

// execute runs a command that the script may call, unless it lacks the rights for its keys.
func (s *scriptCall) execute(j *job, scratch *callScratch, in invocation) (refusal string, err error) {
	w, cmd, args := &scratch.writer, in.cmd, in.args
	switch {
	case cmd.selects:
		s.selectDatabase(j, w, args)
	case j.onTrial && cmd.Plan == nil:
		return "", s.callOnTrial(w, cmd, args)
	case cmd.lists != nil:
		return "", s.list(j, w, in)
	case cmd.preview != nil:
		cmd.preview(s.conn, w, args)
		s.afterCommit = append(s.afterCommit, in)
		j.limits.publishes = true
		j.moved += commands.ArgBytes(args)
		return "", j.hold(sizeOf(args))
	case cmd.Plan == nil:
		cmd.local(s.conn, w, args)
		j.limits.noteLocalReply(w.Buf)
	default:
		step := scratch.plan(s.conn.caller, s.selected, in)
		if errText := j.permit(cmd.Name, step.requests...); errText != "" {
			return errText, nil
		}
		size, err := j.execute(step)
		if err == nil && s.tracking != nil {
			err = s.tracking.record(j, s.selected, cmd, args)
		}
		if err != nil {
			return "", err
		}
		s.recordUse(j, cmd, step.requests)
		if err := s.buffer(j, size); err != nil {
			return "", err
		}
		step.reply(w, step.responses)
	}
	return "", nil
}

// buffer charges a reply to redis.call.
func (s *scriptCall) buffer(j *job, size int) error {
	size = max(size, s.buffered)
	if !s.conn.server.budget.TryGrow(s.buffered, size) {
		return j.tx.NoMemory(budget.Cost(size))
	}
	s.buffered = size
	return nil
}

// recordUse notes the keys of a command that has run.
func (s *scriptCall) recordUse(j *job, cmd *command, requests []commands.KeyRequest) {
	if cmd.ReadsTTL {
		j.tx.SawTTL(requests[0].Key)
	}
	if s.used == nil {
		return
	}
	for _, req := range requests {
		if req.Known == nil {
			s.noteUse(j, req.Key)
		}
		for _, w := range req.Request.GetBatchWrite().GetWrites() {
			s.noteUse(j, write.Of(w).Key)
		}
	}
}

// noteUse remembers a bounded number of keys. Each use of a further key counts as a request.
func (s *scriptCall) noteUse(j *job, key []byte) {
	switch {
	case s.used[string(key)]:
	case len(s.used) < optimistic.MaxKeys:
		s.used[string(key)] = true
	default:
		j.unpaid++
	}
}

// find looks up a command that the script may run.
func (s *scriptCall) find(args [][]byte) (cmd *command, errText string) {
	cmd, errText = s.conn.server.table.find(args)
	switch {
	case strings.HasPrefix(errText, "ERR unknown subcommand"):
		return nil, errUnknownInScript(commands.Shown(args[0], 64) + " " + commands.Shown(args[1], 64))
	case strings.HasPrefix(errText, "ERR unknown"):
		return nil, errUnknownInScript(commands.Shown(args[0], 64))
	case errText != "":
		return nil, "ERR Wrong number of args calling Redis command from script"
	case cmd.Plan == nil && cmd.preview == nil && cmd.lists == nil && !cmd.selects && (cmd.local == nil || cmd.HasFlag("noscript")):
		return nil, "ERR This Redis command is not allowed from script"
	case s.readOnly && (cmd.HasFlag("write") || cmd.preview != nil):
		return nil, "ERR Write commands are not allowed from read-only scripts."
	}
	return cmd, ""
}

func (s *scriptCall) permit(cmd *command, args [][]byte) string {
	if cmd.Plan != nil {
		return s.conn.permitCommand(cmd) // call checks the keys
	}
	return s.conn.permit(cmd, args)
}

// errUnknownInScript adds the name to the text of Redis, because users of a library do not see its scripts.
func errUnknownInScript(name string) string {
	return "ERR Unknown Redis command called from script: " + strconv.Quote(name)
}

func (s *scriptCall) allowed(args [][]byte) (allowed, known bool) {
	cmd, errText := s.conn.server.table.find(args)
	return errText == "" && s.conn.permit(cmd, args) == "", errText == ""
}

// reply runs after the commit, on the connection's goroutine.
func (s *scriptCall) reply(w *wire.Writer, _ []*kvpb.Response) {
	if s.wrote {
		s.script.hasWritten.Store(true)
	}
	for _, in := range s.afterCommit {
		in.run(s.conn, wire.MemoryWriter())
	}
	if s.tracking != nil {
		s.tracking.commit()
	}
	w.Raw(s.output)
}
