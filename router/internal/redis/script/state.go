package script

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/miruvor/miruvor/internal/redislimit"
)

// state is a Lua interpreter. Creating one allocates call frames and copies the globals, so the Engine reuses states
// from a pool. Over time, one state serves different users.
//
// Engine.Run takes a state from the pool, runs the script inside s.protect, and then calls s.release. A script can
// fail in two ways. Each causes a Go panic, which s.protect catches:
//
//   - s.throw raises a Lua error. Unless the script catches the error with pcall, the client gets an error reply.
//   - s.abort ends the script, and pcall cannot catch it. The cause is an exceeded limit, SCRIPT KILL or a failed
//     Request.Call.
//
// Invariants:
//
//   - No data passes from one script to the next. The globals and libraries are read-only. Everything that a script
//     changes is in s.run, which s.release clears. A state is not reused after an abort, or if it has become large.
//   - The limits on memory and time also hold inside library functions. For that, Go code must call s.charge before
//     it allocates for a script. It must call s.poll in every loop whose length the script controls.
type state struct {
	engine      *Engine
	globals     *lua.LTable
	callScope   *lua.LTable // gives the functions of a library the global variables of scripts
	enter, main *lua.LFunction
	// threads[n] is the Lua thread that runs code nested in n pcalls. Each level has its own thread because of how
	// gopher-lua handles an error: it detaches all closures of the thread from their captured variables (upvalues).
	// On a shared thread, that would also break the closures outside the pcall.
	threads []*lua.LState
	// The context "stopped" is cancelled to abort a script: at its time limit, when it is killed, or when Pacer.Pace
	// fails. The interpreter is then discarded. Until that happens, all its scripts reuse this context and the timer
	// below.
	stopped   context.Context
	stop      context.CancelCauseFunc
	timeLimit *time.Timer
	// checksTime is set by timeLimit, when the script may have used up its time.
	checksTime *atomic.Bool
	run
}

// run holds the interpreter's state for one execution of a script. It is cleared afterwards.
type run struct {
	ctx    context.Context
	done   <-chan struct{}
	script *Script
	req    Request
	reply  []byte
	memory

	// callbacks receives the closures that a library registers. It is nil unless its main chunk is running.
	callbacks *lua.LTable

	began time.Time
	// computedBefore is Pacer.Computed at the start of the script, which may be one of several in an EXEC.
	computedBefore time.Duration

	proto int // the RESP version that redis.setresp has set
	json  jsonOptions
	seed  uint64 // the state of math.random

	// steps counts the script's work since it last called Pacer.Pace. The next call is due when the count reaches
	// stepsPerPace.
	steps    int
	pcalls   int
	throwing bool   // the current error comes from state.throw, not from the virtual machine
	thrownAt string // source and line of the last error
	aborted  error
}

// threadContext is the context of a Lua thread. Go functions find the thread's state through it.
type threadContext struct {
	context.Context
	state        *state
	stack        *[]lua.LValue
	chargedSlots int
}

// Done is called by the virtual machine before every instruction. It is the only place that can see the Lua stack
// grow, so it counts that growth towards the script's memory limit.
func (t *threadContext) Done() <-chan struct{} {
	if grown := len(*t.stack) - t.chargedSlots; grown > 0 {
		t.chargedSlots += grown
		t.state.account(grown * stackSlotBytes)
	}
	t.state.step(1)
	if t.state.stopped.Err() != nil {
		return t.state.stopped.Done()
	}
	return t.state.done
}

func (t *threadContext) Err() error { return t.state.interruption() }

// interruption returns why the run must end, or nil.
func (s *state) interruption() error {
	switch {
	case s.stopped.Err() != nil:
		return context.Cause(s.stopped)
	case s.ctx.Err() != nil:
		return context.Cause(s.ctx)
	}
	return nil
}

func newState(e *Engine) *state {
	s := &state{engine: e, globals: &lua.LTable{}, main: native("main", runMain)}
	stopped, stop := context.WithCancelCause(context.Background())
	s.stopped, s.stop, s.checksTime = stopped, stop, new(atomic.Bool)
	s.timeLimit = e.startTimeLimit(s.checksTime)
	for k, v := range entries(e.globals) {
		s.globals.RawSet(k, v)
	}
	s.globals.RawSetString("_G", s.globals)
	s.globals.Metatable = library(functions{"__index": missingGlobal})
	s.callScope = scopeOf(s.globals)
	onError := s.onError
	s.enter = native("pcall", func(c call) int {
		c.Panic = onError // Install this package's error handler again, because gopher-lua's PCall has just replaced it.
		c.Call(c.GetTop()-1, lua.MultRet)
		return c.GetTop()
	})
	s.addThread()
	return s
}

func (s *state) addThread() {
	thread := lua.NewState(lua.Options{
		SkipOpenLibs: true, CallStackSize: maxCallDepth,
		RegistrySize: minStackSlots, RegistryGrowStep: 1024, RegistryMaxSize: maxStackSlots,
	})
	thread.Env = s.globals
	thread.G.Global = s.globals
	thread.SetMetatable(lua.LString(""), s.engine.stringMeta)
	for _, v := range []lua.LValue{lua.LNil, lua.LTrue, lua.LNumber(0)} {
		thread.SetMetatable(v, scalarMetatable)
	}
	thread.SetContext(&threadContext{context.Background(), s, stackOf(thread), minStackSlots})
	s.threads = append(s.threads, thread)
}

// release frees the memory that was reserved for a script, and returns the interpreter to the pool. It discards the
// interpreter instead if the script was aborted, used much memory, or left it with a larger stack or many Lua
// threads.
func (s *state) release(reusable bool) {
	s.engine.memory.Release(s.raised)
	if s.small {
		s.engine.memory.Release(smallRunBytes)
	}
	if s.large {
		s.engine.largeRuns.release(s.req.Owner)
	}
	if !reusable || s.large || s.aborted != nil || len(s.threads) > maxIdleThreads {
		return
	}
	for _, thread := range s.threads {
		if len(*stackOf(thread)) > minStackSlots {
			return
		}
		thread.SetTop(0)
	}
	s.globals.RawSetString("KEYS", lua.LFalse)
	s.globals.RawSetString("ARGV", lua.LFalse)
	s.run = run{}
	s.engine.states.Put(s)
}

// protect calls a Lua function and catches its errors. On failure it returns the thrown value. On success it returns
// nil, and leaves the results on the thread's stack.
//
// The caller must first push s.enter, which installs the error handler, then the function, and then the arguments.
func (s *state) protect(thread *lua.LState) lua.LValue {
	failure, failed := errors.AsType[*lua.ApiError](thread.PCall(thread.GetTop()-1, lua.MultRet, nil))
	switch {
	case !failed:
		return nil
	case s.aborted != nil:
	case s.interruption() != nil:
		s.aborted = s.interruption()
	case failure.Type == lua.ApiErrorPanic:
		s.aborted = Error("ERR Script failed in the interpreter and had no effect: " + failure.Object.String())
	}
	return failure.Object
}

// vmErrors translates the messages of the virtual machine to those of Lua 5.1.
var vmErrors = []struct {
	pattern *regexp.Regexp
	text    string
}{
	{regexp.MustCompile(`(?s)index a non-table object\((\w+)\) with key .*`), "index a $1 value"},
	{regexp.MustCompile(`cannot perform \w+ operation between (?:number and )?(\w+).*`), "attempt to perform arithmetic on a $1 value"},
	{regexp.MustCompile(`__unm undefined`), "attempt to perform arithmetic on a value that is not a number"},
	{regexp.MustCompile(`compare (?:(nil) with nil|(table) with table|(boolean) with boolean)`), "compare two $1$2$3 values"},
	{regexp.MustCompile(`registry overflow`), "stack overflow"},
}

// onError handles a Lua error before the stack unwinds. It records where the error was raised, and rewords the
// virtual machine's messages to match Lua 5.1.
func (s *state) onError(thread *lua.LState) {
	thrown := thread.Get(-1)
	if !s.throwing {
		text := thrown.String()
		for _, e := range vmErrors {
			text = e.pattern.ReplaceAllString(text, e.text)
		}
		text = strings.TrimSpace(text)
		if strings.HasSuffix(text, "stack overflow") {
			s.reportLimit(text)
		}
		thrown = lua.LString(text)
	}
	s.throwing = false
	s.thrownAt = position(thread, 0)
	if s.thrownAt == "" {
		s.thrownAt = position(thread, 1)
	}
	unwind(thrown)
}

func (s *state) reportLimit(message string) {
	if s.req.OnLimit != nil {
		s.req.OnLimit(Exceeded(redislimit.Script, "ERR %s", message))
	}
}

// unwind raises a Lua error as a Go panic, which state.protect catches. StackTrace is set to a placeholder. If it
// were empty, gopher-lua would build a trace with a line for every tail call that the script has made.
func unwind(thrown lua.LValue) {
	panic(&lua.ApiError{Type: lua.ApiErrorRun, Object: thrown, StackTrace: "omitted"})
}

// position returns "source:line" of a level of the stack, or "" if Go code runs there.
func position(thread *lua.LState, level int) string {
	frame, ok := thread.GetStack(level)
	if !ok {
		return ""
	}
	if _, err := thread.GetInfo("Sl", frame, nil); err != nil || frame.CurrentLine < 0 {
		return ""
	}
	return fmt.Sprintf("%s:%d", frame.Source, frame.CurrentLine)
}

// abort ends the run with an error that no pcall can catch.
func (s *state) abort(err error) {
	s.aborted = err
	unwind(lua.LNil)
}

// poll aborts a script that is out of time or killed. Every Go loop whose length the script chooses must call poll,
// directly or through s.charge or s.grow.
func (s *state) poll() {
	s.step(pollSteps)
	if err := s.interruption(); err != nil {
		s.abort(err)
	}
}

// try pops a function and its arguments, n values in all, and calls the function. On success it pushes true and the
// results. Otherwise it returns the value that was thrown.
func (c call) try(n int) lua.LValue {
	if c.pcalls == maxPcallDepth {
		c.failAtLimit("stack overflow")
	}
	scratch := c.scratch
	if c.pcalls+1 == len(c.threads) {
		c.addThread()
		c.account(threadBytes + minStackSlots*stackSlotBytes)
	}
	thread := c.threads[c.pcalls+1]
	thread.SetTop(0)
	thread.Push(c.enter)
	c.XMoveTo(thread, n)
	c.pcalls++
	thrown := c.protect(thread)
	c.pcalls--
	c.scratch = scratch
	if c.aborted != nil {
		c.abort(c.aborted)
	}
	if thrown == nil {
		c.Push(lua.LTrue)
		thread.XMoveTo(c.LState, thread.GetTop())
	} else if text, ok := thrown.(lua.LString); ok {
		c.charge(len(text))
	}
	return thrown
}
