package eval

import (
	"errors"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

const (
	errNoScript         script.Error = "NOSCRIPT No matching script. Please use EVAL."
	errWritesInReadOnly script.Error = "ERR Can not execute a script with write flag using *_ro command."
)

// Request is an EVAL, an EVALSHA or one of their read-only forms, as the client has sent it.
type Request struct {
	// Args holds the command's name, the script, the number of keys, the keys, and the other arguments.
	Args [][]byte
	// BySHA is set if the script is given by its SHA-1 instead of its source.
	BySHA bool
	// ReadOnly is set for EVAL_RO and EVALSHA_RO.
	ReadOnly bool
	// Database is the database in which the script begins.
	Database *commands.Database
	// Proto is the version of RESP that the client speaks.
	Proto int
}

// Call is one EVAL, EVALSHA or FCALL: a script with its keys and arguments. Normally it has a job of its own. Between
// MULTI and EXEC, it is one step of the EXEC's job.
//
// The script's commands go to the job's transaction (call_command.go). After a conflict, the script runs again from
// its start. So the Call holds back the script's return value and Pub/Sub messages. After the commit, Call.reply
// delivers those of the last run.
//
// A Call belongs to the goroutine that owns its job.
type Call struct {
	session *Session
	script  *Script
	// function is the name in an FCALL, and mustNotWrite is set for FCALL_RO. Call.Bind finds the script.
	function     []byte
	mustNotWrite bool
	// keys and args are what the script sees as KEYS and ARGV.
	keys, args [][]byte
	// fullKeys are the keys with the prefix of their namespace and database, as the stores know them.
	fullKeys [][]byte
	// database is the database in which each run begins.
	database *commands.Database
	// proto is the version of RESP in which the script's return value is encoded.
	proto int
	// readOnly forbids the script to write or publish. It is set for EVAL_RO and EVALSHA_RO, and for a script with
	// the flag no-writes.
	readOnly bool
	// tracker is nil unless the client has turned on CLIENT TRACKING.
	tracker Tracker
	// killed is set once SCRIPT KILL or FUNCTION KILL has aborted a run. A conflict must not start the script again.
	killed error

	// selected is the database that the running script uses now. SELECT changes it until the run ends.
	selected *commands.Database
	// usedKeys has the keys that the run has used. Each key counts as one request towards the user's rate quota. The
	// map is nil if the user has no such quota.
	usedKeys map[string]bool

	// output is the encoded return value of the last run.
	output []byte
	// afterCommit holds the last run's commands that publish messages. They are executed once that run has committed.
	afterCommit []Invocation
}

// ParseCall finds or compiles the script of a request, which may mean waiting for other routers. It returns
// either the call or the error reply.
func (s *Session) ParseCall(r Request) (*Call, error) {
	if r.BySHA && len(r.Args[1]) != shaLength {
		return nil, errNoScript
	}
	keys, errText := commands.ParseCountedKeys(r.Args)
	if errText != "" {
		return nil, script.Error(errText)
	}
	var found *Script
	var err error
	if r.BySHA {
		found, err = s.evaluator.scripts.find(s.caller.Owner(), wire.Lower(r.Args[1]))
	} else {
		found, err = s.evaluator.scripts.add(s.caller.Owner(), r.Args[1], false)
	}
	switch {
	case err != nil:
		return nil, err
	case found == nil:
		return nil, errNoScript
	case r.ReadOnly && found.Shebang && !found.NoWrites:
		return nil, errWritesInReadOnly
	}
	return &Call{
		session: s, script: found, keys: keys, args: r.Args[3+len(keys):], fullKeys: r.Database.Keys(keys),
		database: r.Database, proto: r.Proto, readOnly: r.ReadOnly || found.NoWrites,
	}, nil
}

// Script returns the script that is called.
func (c *Call) Script() *Script { return c.script }

// SetTracker makes the call report its keys for CLIENT TRACKING.
func (c *Call) SetTracker(t Tracker) { c.tracker = t }

// Function returns a value that identifies the script. The runner remembers which keys earlier calls of that script
// have used, to guess and prefetch the keys of this call.
func (c *Call) Function() any { return c.script }

// Args returns the script's ARGV. The runner uses it to guess which keys the script will use besides KEYS, and
// prefetches them.
func (c *Call) Args() [][]byte { return c.args }

// MayRead reports whether the runner may prefetch a key for this call. The user must be allowed to read the key, and
// the key must lie in the call's database. The second check is needed because the runner guesses the keys to
// prefetch, and a wrong guess could even lie in another namespace.
func (c *Call) MayRead(key []byte) bool {
	return c.database.Has(key) && c.session.caller.MayRead(key)
}

// run runs the script once in the job's transaction, and keeps its results.
func (c *Call) run(j *Job) (err error) {
	if c.killed != nil {
		return c.killed
	}
	if j.Caller().Metered() {
		c.usedKeys = map[string]bool{}
	}
	if c.tracker != nil {
		c.tracker.BeginRun()
	}
	if err := c.checkQuotaAtStart(j); err != nil {
		return err
	}
	scratch := callScratches.Get().(*callScratch)
	defer scratch.release()
	c.afterCommit, c.selected = nil, c.database
	j.script = c.script
	c.output, err = c.session.evaluator.engine.Run(j.ctx, c.script.Script, script.Request{
		Keys: c.keys, Args: c.args, Proto: c.proto, Seed: j.tx.Seed(),
		Pacer: j.tx, Wide: j.tx.Extended, Large: j.movesMuch, OnLimit: j.NoteLimit, Owner: j.Caller().Owner(), Quiet: j.tx.Dry(),
		Allowed: func(args [][]byte) (allowed, known bool) { return c.allowed(j, args) },
		Call: func(args [][]byte, proto int) ([]byte, error) {
			w := &scratch.writer
			w.Buf, w.Proto = w.Buf[:0], proto
			err := c.callCommand(j, scratch, args)
			return w.Buf, err
		},
	}, nil)
	j.config().Budget.Release(budget.Cost(j.bufferedBytes))
	chargedAtAdmission := max(1, len(c.keys))
	j.ChargeRequests(max(0, len(c.usedKeys)+len(c.afterCommit)-chargedAtAdmission))
	j.bufferedBytes = 0
	c.usedKeys = nil
	if errors.Is(err, script.ErrKilled) || errors.Is(err, script.ErrFunctionKilled) {
		c.killed = err
	}
	j.limits.mayExceedQuota = false
	if err == nil {
		err = j.checkLimits()
	}
	if err == nil && !j.tx.Dry() {
		c.script.noteRun(j)
		err = j.Hold(len(c.output))
	}
	if err != nil {
		c.output, c.afterCommit = nil, nil
	}
	return err
}

// movesMuch reports whether the job's scripts may hold more memory than usual.
func (j *Job) movesMuch() bool { return j.tx.Large() || j.commandBytes > wire.MaxCommandBytes }

// allowed implements redis.acl_check_cmd. It reports whether the user may run a command, and whether the command
// exists.
func (c *Call) allowed(j *Job, args [][]byte) (allowed, known bool) {
	if j.tx.Dry() {
		return true, true
	}
	cmd, err := c.session.conn.Find(args)
	return err == nil && c.session.conn.Permit(Invocation{cmd, args}, &j.quotaWait) == nil, err == nil
}

// reply publishes the script's messages and writes its return value. It runs after the commit, on the
// connection's goroutine.
func (c *Call) reply(w *wire.Writer, _ []*kvpb.Response) {
	for _, in := range c.afterCommit {
		c.session.conn.Run(wire.MemoryWriter(), in)
	}
	if c.tracker != nil {
		c.tracker.Commit()
	}
	w.Raw(c.output)
}
