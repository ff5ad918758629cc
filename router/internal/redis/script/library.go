package script

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/miruvor/miruvor/internal/redislimit"
)

// libraryChunk is the name under which a library appears in Lua error messages.
const libraryChunk = "user_function"

// ErrFunctionKilled is the error of a run that KillFunctions has aborted.
const ErrFunctionKilled Error = "ERR Script killed by user with FUNCTION KILL..."

const badName = "Library names can only contain letters, numbers, or underscores(_) and must be at least one character long"

var (
	errSlowLoad     = Exceeded(redislimit.Script, "ERR FUNCTION LOAD timeout: a library's code outside its functions runs for each call, so shorten it")
	errFullRegistry = Exceeded(redislimit.Script, "ERR the library has too many functions, or too long names and descriptions: divide it")
)

// Library is the compiled source of a FUNCTION LOAD. It is immutable.
//
// Its main chunk registers closures, which could keep state in their upvalues. No state may outlive a run, because a
// run can be repeated or discarded, and the next call may reach another router. So each call runs the main chunk
// again, and then the closure that it has registered (X57). The chunk sees no input, so it always does the same.
type Library struct {
	// Name is empty if the first line is malformed.
	Name      string
	Functions []*Script
	// Size is the memory that the compiled library takes, in bytes.
	Size int
	// Problem is the error reply for a source that is no valid library. It then has no functions.
	Problem error
}

// Function describes a Script that a library has registered.
type Function struct {
	Name string
	// Description is nil if none was given.
	Description *string
	// Flags are in the order of functionFlags.
	Flags []string
}

// LoadLibrary compiles a library and runs its main chunk. It returns an error only if the run was interrupted, which
// says nothing about the source. Of req, only Pacer and Owner are used.
func (e *Engine) LoadLibrary(ctx context.Context, source []byte, req Request) (*Library, error) {
	l := &Library{}
	chunk, err := l.compile(string(source))
	if err != nil {
		l.Problem = err
		return l, nil
	}
	r := &registry{chunk: chunk}
	reply, err := e.Run(ctx, chunk, Request{Pacer: req.Pacer, Owner: req.Owner, registry: r}, nil)
	switch {
	case errors.Is(err, errSlowLoad), errors.Is(err, errFullRegistry), errors.Is(err, e.errMemory):
		l.Problem = err
	case err != nil:
		return nil, err
	case len(reply) > 0:
		l.Problem = Error("ERR Error registering functions: " + strings.TrimSpace(string(reply[1:])))
	case len(r.functions) == 0:
		l.Problem = Error("ERR No functions registered")
	default:
		l.Functions, l.Size = r.functions, chunk.Size+r.bytes
	}
	return l, nil
}

func (l *Library) compile(source string) (chunk *Script, err error) {
	end := strings.IndexByte(source, '\n')
	switch {
	case !strings.HasPrefix(source, "#!"):
		return nil, Error("ERR Missing library metadata")
	case end < 0 || end > smallSourceBytes:
		return nil, Error("ERR Invalid library metadata")
	}
	if l.Name, err = nameIn(source[:end]); err != nil {
		return nil, err
	}
	chunk = &Script{}
	if err := chunk.compile(source[end:], libraryChunk); err != nil {
		return nil, redislimit.Of(err).Wrap(Error("ERR Error compiling function: " + err.Error()))
	}
	return chunk, nil
}

// nameIn parses a line such as "#!lua name=queue".
func nameIn(shebang string) (string, error) {
	words := strings.Fields(shebang)
	name, named := "", false
	for _, word := range words[1:] {
		switch key, value, assigns := strings.Cut(word, "="); {
		case !assigns || !strings.EqualFold(key, "name"):
			return "", Error("ERR Invalid metadata value given: " + word)
		case named:
			return "", Error("ERR Invalid metadata value, name argument was given multiple times")
		default:
			name, named = unquote(value), true
		}
	}
	switch engine := words[0][len("#!"):]; {
	case !named:
		return "", Error("ERR Library name was not given")
	case !validName(name):
		return "", Error("ERR " + badName)
	case !strings.EqualFold(engine, "lua"):
		return "", Error("ERR Engine '" + engine + "' not found")
	}
	return strings.Clone(name), nil
}

func unquote(s string) string {
	if last := len(s) - 1; last > 0 && s[0] == s[last] && (s[0] == '"' || s[0] == '\'') {
		return s[1:last]
	}
	return s
}

func validName(name string) bool {
	return name != "" && strings.Trim(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_") == ""
}

// limitLoad ends a main chunk after maxLoadSteps. It counts steps instead of time, so that a library which one router
// has accepted also loads on a slower one.
func (s *state) limitLoad() {
	if r := s.req.registry; r != nil {
		r.steps += stepsPerPace
		if r.steps > maxLoadSteps {
			s.stop(errSlowLoad)
		}
	}
}

// runLibrary runs a library's main chunk. If the script is one of its functions, it then calls that.
func runLibrary(c call) int {
	c.globals.RawSetString("KEYS", lua.LNil)
	c.globals.RawSetString("ARGV", lua.LNil)
	c.callbacks = c.newTable(0)
	c.Push(c.callbacks) // The stack keeps the closures within reach of reachableBytes.
	chunk := c.NewFunctionFromProto(c.script.proto)
	chunk.Env = &lua.LTable{Metatable: c.engine.loadScope}
	c.invoke(chunk)
	if c.script.Function == nil {
		return 0
	}
	callback := c.callbacks.RawGetString(c.script.Function.Name)
	c.callbacks, chunk.Env.Metatable = nil, c.callScope
	c.results(callback, c.stringList(c.req.Keys), c.stringList(c.req.Args))
	c.scratch = 0
	c.Call(2, 1)
	c.reply = c.appendReply(c.reply, c.Get(-1), 0)
	return 0
}

// scopeOf returns a metatable that makes the fields of a table the global variables of a library.
func scopeOf(globals *lua.LTable) *lua.LTable {
	meta := library(nil)
	meta.RawSetString("__index", globals)
	return meta
}

// RunningFunction is a call of a function that has not ended.
type RunningFunction struct {
	Name       string
	Keys, Args [][]byte
	Began      time.Time
}

// OldestRunning returns the longest running call that a user has made of the given libraries' functions, or nil.
func (e *Engine) OldestRunning(owner string, libraries []*Library) (oldest *RunningFunction) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for s, began := range e.running {
		if s.script.Function == nil || s.req.Owner != owner || (oldest != nil && oldest.Began.Before(began)) {
			continue
		}
		if slices.ContainsFunc(libraries, func(l *Library) bool { return len(l.Functions) > 0 && l.Functions[0].proto == s.script.proto }) {
			oldest = &RunningFunction{s.script.Function.Name, s.req.Keys, s.req.Args, began}
		}
	}
	return oldest
}

// KillFunctions is like Kill, for the calls of functions. They fail with ErrFunctionKilled.
func (e *Engine) KillFunctions(age time.Duration) (killed bool) {
	return e.kill(age, true, ErrFunctionKilled)
}
