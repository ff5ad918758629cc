package script

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dustin/go-humanize"
	lua "github.com/yuin/gopher-lua"
	"golang.org/x/time/rate"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/redislimit"
)

// MaxBytesWithin derives the memory limit of one script (Config.MaxBytes) from the memory for all scripts. Only
// maxLargeRuns scripts may use much memory at once, and each gets an equal share. The result is at least 16 MiB, so
// that a script can hold a few copies of the largest possible value.
func MaxBytesWithin(budgetBytes int64) int64 {
	return min(max(budgetBytes/maxLargeRuns, 16<<20), DefaultMaxBytes)
}

// Error is the whole text of an error reply.
type Error string

func (e Error) Error() string { return string(e) }

// Exceeded returns an [Error] that names a limit.
func Exceeded(limit redislimit.Limit, format string, args ...any) error {
	return limit.Wrap(Error(fmt.Sprintf(format, args...)))
}

// ErrKilled is the error of a run that Kill has aborted.
const ErrKilled Error = "ERR Script killed by user with SCRIPT KILL..."

// Config sets the limits for each execution of a script. Zero fields take their defaults.
type Config struct {
	Timeout  time.Duration // how long a script and its Redis commands may compute (Pacer.Computed)
	MaxBytes int64         // the memory limit for a run's reachable Lua values, including its reply
	Log      *slog.Logger  // receives what scripts write with redis.log
	// Account counts the memory of running scripts towards the router's overall memory limit. It may be nil.
	Account *budget.Account
}

// Request is the input for one execution of a script.
type Request struct {
	Keys, Args [][]byte
	// Proto is the RESP version of the reply, 2 or 3.
	Proto int
	// Call runs a Redis command for the script, and returns the reply in the given RESP version. A non-nil err aborts
	// the script. Call may retain args. The reply is valid only until the script's next command.
	Call func(args [][]byte, proto int) (reply []byte, err error)
	// Allowed reports whether the user may run a command, for the Lua function redis.acl_check_cmd. If it is nil,
	// every command counts as allowed.
	Allowed func(args [][]byte) (allowed, known bool)
	// Wide, if set, reports whether the script uses many keys or bytes. Such a script has a longer time limit.
	Wide func() bool
	// Large, if set, reports whether the script reads or writes much stored data. It may then exceed Config.MaxBytes.
	Large func() bool
	// OnLimit, if set, is called whenever the script exceeds a limit on nesting depth, even if the script catches the
	// resulting Lua error. Redis has higher limits, so the same script might succeed there.
	OnLimit func(refusal error)
	// Pacer shares the CPU between this run and other runs. It may be nil.
	Pacer Pacer
	// Seed decides the numbers of math.random, until the script calls math.randomseed.
	Seed uint64
	// Quiet discards what the script writes with redis.log.
	Quiet bool
	// Owner is the user who runs the script, or "" if the cluster has no users.
	Owner string
	// registry is set by LoadLibrary.
	registry *registry
}

// Engine runs scripts. It is safe for concurrent use.
type Engine struct {
	cfg                                   Config
	errTimeout, errWideTimeout, errMemory error
	globals, stringMeta                   *lua.LTable
	// loadScope gives a library's main chunk its global variables, and loadAPI is their table "redis".
	loadScope, loadAPI *lua.LTable
	states             sync.Pool
	largeRuns          largeRuns
	memory             budget.Budget // counts the memory of all running scripts
	logRate            *rate.Limiter

	mu      sync.Mutex
	running map[*state]time.Time // when each running script began
}

// NewEngine returns an engine. It needs no closing.
func NewEngine(cfg Config) *Engine {
	cfg.Timeout = cmp.Or(cfg.Timeout, DefaultTimeout)
	cfg.MaxBytes = cmp.Or(cfg.MaxBytes, DefaultMaxBytes)
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	const exceeded = "ERR Script exceeded the %s limit of %s and had no effect: split the work into smaller scripts"
	e := &Engine{
		cfg:            cfg,
		errTimeout:     Exceeded(redislimit.Time, exceeded, "time", cfg.Timeout),
		errWideTimeout: Exceeded(redislimit.Time, exceeded, "time", wideTimeouts*cfg.Timeout),
		errMemory:      Exceeded(redislimit.Memory, exceeded, "memory", humanize.IBytes(uint64(cfg.MaxBytes))),
		globals:        baseLibrary(),
		running:        map[*state]time.Time{},
		logRate:        rate.NewLimiter(logLinesPerSecond, logLinesPerSecond),
	}
	e.memory.Max = maxSmallRuns*smallRunBytes + maxLargeRuns*cfg.MaxBytes
	e.largeRuns.memory, e.largeRuns.runBytes = e.memory.Join(cfg.Account), int(cfg.MaxBytes)
	e.stringMeta = stringMetatable(e.globals.RawGetString("string"))
	globals, api := loadGlobals(e.globals.RawGetString("redis").(*lua.LTable))
	e.loadScope, e.loadAPI = scopeOf(globals), api
	e.states.New = func() any { return newState(e) }
	return e
}

// Run runs a script on the caller's goroutine and appends its reply to dst. If the script raises a Lua error, Run
// appends an error reply and returns a nil error.
//
// A non-nil error means that the run was aborted, and the caller must discard the script's writes. A run is aborted
// if req.Call fails, ctx ends, a limit is exceeded or Kill is called. In the last two cases the error has the type
// Error.
func (e *Engine) Run(ctx context.Context, script *Script, req Request, dst []byte) ([]byte, error) {
	s := e.states.Get().(*state)
	s.run = run{
		ctx: ctx, done: ctx.Done(), script: script, req: req, reply: dst, proto: 2, seed: req.Seed,
		json: defaultJSONOptions, memory: memory{measureAt: min(freeRunBytes, e.cfg.MaxBytes)},
	}
	e.begin(s)
	defer e.end(s)

	thread := s.threads[0]
	thread.Push(s.enter)
	thread.Push(s.main)
	thrown := s.protect(thread)
	switch {
	case s.aborted != nil:
		return dst, s.aborted
	case thrown != nil:
		return appendLine(dst, '-', s.describe(thrown)), nil
	}
	return s.reply, nil
}

func (e *Engine) begin(s *state) {
	s.timeLimit.Reset(e.cfg.Timeout)
	s.began = time.Now()
	if s.req.Pacer != nil {
		s.computedBefore = s.req.Pacer.Computed()
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.running[s] = s.began
}

// startTimeLimit starts the timer that makes a script check its time.
//
// The timer's callback must not refer to the Lua interpreter. Go's runtime can retain a stopped timer until its
// deadline. A reference from the callback would keep the interpreter's memory from being freed until then.
func (e *Engine) startTimeLimit(due *atomic.Bool) *time.Timer {
	return time.AfterFunc(e.cfg.Timeout, func() { due.Store(true) })
}

// end finishes a run. The interpreter state returns to the pool, unless the time limit or Kill may have stopped the
// run.
func (e *Engine) end(s *state) {
	e.mu.Lock()
	delete(e.running, s)
	e.mu.Unlock()
	s.timeLimit.Stop()
	s.release(s.stopped.Err() == nil)
}

// Kill aborts every script that has been running for at least the given time, and reports whether there was any.
// Those scripts fail with ErrKilled. It spares functions.
func (e *Engine) Kill(age time.Duration) (killed bool) { return e.kill(age, false, ErrKilled) }

func (e *Engine) kill(age time.Duration, ofFunctions bool, cause error) (killed bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for s, began := range e.running {
		if time.Since(began) >= age && ofFunctions == (s.script.Function != nil) {
			s.stop(cause)
			killed = true
		}
	}
	return killed
}

// runMain calls the script and encodes its result. Both steps count against the run's limits on time and memory.
func runMain(c call) int {
	if c.script.Function != nil || c.req.registry != nil {
		return runLibrary(c)
	}
	c.globals.RawSetString("KEYS", c.stringList(c.req.Keys))
	c.globals.RawSetString("ARGV", c.stringList(c.req.Args))
	c.scratch = 0
	result := c.invoke(c.NewFunctionFromProto(c.script.proto))
	c.Push(result)
	c.reply = c.appendReply(c.reply, result, 0)
	return 0
}

func (c call) stringList(words [][]byte) *lua.LTable {
	t := c.newTable(len(words))
	for _, w := range words {
		t.Append(c.newString(w))
	}
	return t
}

// describe converts an uncaught Lua error into the script's error reply.
func (s *state) describe(thrown lua.LValue) string {
	text := "ERR unknown error"
	if t, ok := thrown.(*lua.LTable); !ok {
		text = "ERR " + display(thrown)
	} else if message, ok := toString(t.RawGetString("err")); ok {
		text = message
	}
	if s.req.registry != nil {
		return cString(text)
	}
	return fmt.Sprintf("%s script: %s, on @%s.", cString(text), s.script.name(), cmp.Or(s.thrownAt, s.script.proto.SourceName+":1"))
}
