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
)

// MaxBytesWithin returns the Config.MaxBytes at which maxLargeRuns runs together fit into the given memory. The
// result is never too small for a few copies of the largest value.
func MaxBytesWithin(budgetBytes int64) int64 {
	return min(max(budgetBytes/maxLargeRuns, 16<<20), DefaultMaxBytes)
}

// Error is the whole text of an error reply.
type Error string

func (e Error) Error() string { return string(e) }

// ErrKilled is the error of a run that Kill has aborted.
const ErrKilled Error = "ERR Script killed by user with SCRIPT KILL..."

// Config bounds each run. Zero fields take their defaults.
type Config struct {
	Timeout  time.Duration // the time limit of a run, including the time that its commands take
	MaxBytes int64         // the memory limit for a run's reachable Lua values, including its reply
	Log      *slog.Logger  // receives what scripts write with redis.log
	// Account counts the runs' memory towards the router's overall memory limit. It may be nil.
	Account *budget.Account
}

// Request is the input of one run.
type Request struct {
	Keys, Args [][]byte
	// Proto is the RESP version of the reply, 2 or 3.
	Proto int
	// Call runs a command and returns its reply in the given RESP version. It may keep the arguments and reuse the
	// reply's buffer. An error aborts the run.
	Call func(args [][]byte, proto int) (reply []byte, err error)
	// Allowed answers redis.acl_check_cmd. Nil allows everything.
	Allowed func(args [][]byte) (allowed, known bool)
	// Wide, if set, is called after each command, and reports whether the run uses very many keys. Once it returns
	// true, the run gets a longer time limit.
	Wide func() bool
	// OnLimit, if set, is called with each Lua error that a limit on nesting depth raises, even if the script catches
	// the error. Redis has higher limits, so the same script might succeed there.
	OnLimit func(errText string)
	// Pacer shares the CPU between this run and other runs. It may be nil.
	Pacer Pacer
	// Owner is the user, or "" if there are no users.
	Owner string
}

// Engine runs scripts. It is safe for concurrent use.
type Engine struct {
	cfg                                   Config
	errTimeout, errWideTimeout, errMemory error
	globals, stringMeta                   *lua.LTable
	states                                sync.Pool
	largeRuns                             largeRuns
	memory                                budget.Budget // accounts for the memory of all runs, small and large
	logRate                               *rate.Limiter

	mu      sync.Mutex
	running map[*state]time.Time // when each run began
}

// NewEngine returns an engine. It needs no closing.
func NewEngine(cfg Config) *Engine {
	cfg.Timeout = cmp.Or(cfg.Timeout, DefaultTimeout)
	cfg.MaxBytes = cmp.Or(cfg.MaxBytes, DefaultMaxBytes)
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	const exceeded = "ERR Script exceeded the %s limit of %s and had no effect: split the work into smaller scripts"
	e := &Engine{
		cfg:            cfg,
		errTimeout:     Error(fmt.Sprintf(exceeded, "time", cfg.Timeout)),
		errWideTimeout: Error(fmt.Sprintf(exceeded, "time", wideTimeouts*cfg.Timeout)),
		errMemory:      Error(fmt.Sprintf(exceeded, "memory", humanize.IBytes(uint64(cfg.MaxBytes)))),
		globals:        baseLibrary(),
		running:        map[*state]time.Time{},
		logRate:        rate.NewLimiter(logLinesPerSecond, logLinesPerSecond),
	}
	e.memory.Max = maxSmallRuns*smallRunBytes + maxLargeRuns*cfg.MaxBytes
	e.largeRuns.memory, e.largeRuns.runBytes = e.memory.Join(cfg.Account), int(cfg.MaxBytes)
	e.stringMeta = stringMetatable(e.globals.RawGetString("string"))
	e.states.New = func() any { return newState(e) }
	return e
}

// Run runs a script on the caller's goroutine and appends its reply to dst. A
// script that raises an error yields an error reply and a nil error.
//
// A non-nil error means that the run was aborted, and the caller must discard its
// writes. It is the error of req.Call, the cause of ctx, or an Error for a limit or Kill.
func (e *Engine) Run(ctx context.Context, script *Script, req Request, dst []byte) ([]byte, error) {
	s := e.states.Get().(*state)
	s.run = run{
		ctx: ctx, done: ctx.Done(), script: script, req: req, reply: dst, proto: 2,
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
	s.wide.Store(false)
	s.timeLimit.Reset(e.cfg.Timeout)
	now := time.Now()
	e.mu.Lock()
	defer e.mu.Unlock()
	e.running[s] = now
}

// extendIfWide is called after each command. It gives the run a longer time limit when Request.Wide first
// returns true.
func (s *state) extendIfWide() {
	if s.req.Wide == nil || s.wide.Load() || !s.req.Wide() || !s.timeLimit.Stop() {
		return
	}
	s.wide.Store(true)
	s.timeLimit.Reset(wideTimeouts * s.engine.cfg.Timeout)
}

// startTimeLimit returns the timer that stops the runs of one interpreter state. The timer must not refer to the
// state. Go's runtime can keep a stopped timer until it would have fired, and would then also keep a discarded state,
// with all the memory of its last script.
func (e *Engine) startTimeLimit(stop context.CancelCauseFunc, wide *atomic.Bool) *time.Timer {
	return time.AfterFunc(e.cfg.Timeout, func() {
		if wide.Load() {
			stop(e.errWideTimeout)
			return
		}
		stop(e.errTimeout)
	})
}

// end finishes a run. The interpreter state returns to the pool, unless the time limit or Kill may have stopped the
// run.
func (e *Engine) end(s *state) {
	e.mu.Lock()
	delete(e.running, s)
	e.mu.Unlock()
	inTime := s.timeLimit.Stop()
	s.release(inTime && s.stopped.Err() == nil)
}

// Kill aborts every run whose running time has reached the given age. Those runs fail with ErrKilled. Kill reports
// whether it has aborted any run.
func (e *Engine) Kill(age time.Duration) (killed bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for s, began := range e.running {
		if time.Since(began) >= age {
			s.stop(ErrKilled)
			killed = true
		}
	}
	return killed
}

// runMain calls the script and encodes its result. Both steps count against the run's limits on time and memory.
func runMain(c call) int {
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

// describe returns the error reply for a value that no pcall caught.
func (s *state) describe(thrown lua.LValue) string {
	text := "ERR unknown error"
	if t, ok := thrown.(*lua.LTable); !ok {
		text = "ERR " + display(thrown)
	} else if message, ok := toString(t.RawGetString("err")); ok {
		text = message
	}
	return fmt.Sprintf("%s script: %s, on @%s.", cString(text), s.script.SHA, cmp.Or(s.thrownAt, chunkName+":1"))
}
