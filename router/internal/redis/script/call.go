package script

import (
	"fmt"
	"maps"
	"slices"

	lua "github.com/yuin/gopher-lua"
)

// call is one call from Lua into a Go function. The first argument has the index 1. The Go function pushes its
// results onto the Lua stack, and returns how many it has pushed. If a method of this type fails, it raises a Lua
// error and does not return.
type call struct {
	*lua.LState
	*state
	name string
}

type functions map[string]func(call) int

// native wraps a Go function as a Lua function that all interpreter states can share.
func native(name string, f func(call) int) *lua.LFunction {
	return &lua.LFunction{IsG: true, GFunction: func(thread *lua.LState) int {
		s := thread.Context().(*threadContext).state
		scratch := s.scratch
		results := f(call{thread, s, name})
		s.scratch = scratch
		return results
	}}
}

// library returns a Lua table of the given functions. Scripts cannot change the table.
func library(all functions) *lua.LTable {
	t := &lua.LTable{Metatable: readOnly}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		t.RawSetString(name, native(name, all[name]))
	}
	return t
}

func (c call) results(values ...lua.LValue) int {
	for _, v := range values {
		c.Push(v)
	}
	return len(values)
}

// invoke calls a function and returns its first result.
func (c call) invoke(f lua.LValue, args ...lua.LValue) lua.LValue {
	c.poll()
	c.Push(f)
	c.Call(c.results(args...), 1)
	result := c.Get(-1)
	c.Pop(1)
	return result
}

func (c call) throw(v lua.LValue) {
	c.throwing = true
	c.Error(v, 0)
}

// throwAt raises a Lua error. It prefixes the message with the source position of the function at the given level of
// the call stack.
func (c call) throwAt(level int, message string) {
	if at := position(c.LState, level); at != "" {
		message = at + ": " + message
	}
	c.throw(lua.LString(message))
}

func (c call) fail(format string, args ...any) { c.throwAt(1, fmt.Sprintf(format, args...)) }

// failAtLimit raises a Lua error for an exceeded limit, and reports the error to Request.OnLimit. Use it for the
// limits that are lower here than in Redis.
func (c call) failAtLimit(message string) {
	c.reportLimit(message)
	c.throwAt(1, message)
}

func (c call) require(ok bool, arg int, problem string) {
	if !ok {
		c.fail("bad argument #%d to '%s' (%s)", arg, c.name, problem)
	}
}

func (c call) requireType(ok bool, arg int, want string) {
	if ok {
		return
	}
	got := "no value"
	if arg <= c.GetTop() {
		got = c.Get(arg).Type().String()
	}
	c.require(false, arg, want+" expected, got "+got)
}

func (c call) value(arg int) lua.LValue {
	c.require(arg <= c.GetTop(), arg, "value expected")
	return c.Get(arg)
}

func (c call) table() *lua.LTable {
	t, ok := c.Get(1).(*lua.LTable)
	c.requireType(ok, 1, "table")
	return t
}

func (c call) function(arg int) *lua.LFunction {
	f, ok := c.Get(arg).(*lua.LFunction)
	c.requireType(ok, arg, "function")
	return f
}

func (c call) text(arg int) string {
	s, ok := toString(c.Get(arg))
	c.requireType(ok, arg, "string")
	return s
}

func (c call) textOr(arg int, absent string) string {
	if c.Get(arg) == lua.LNil {
		return absent
	}
	return c.text(arg)
}

func (c call) number(arg int) float64 {
	c.poll() // check for cancellation, because parsing a long string takes time
	n, ok := toNumber(c.Get(arg))
	c.requireType(ok, arg, "number")
	return n
}

// integer returns the Lua argument at the given position as an integer. It clamps the value to the range from -2^53
// to 2^53. Callers can therefore add such values without overflow.
func (c call) integer(arg int) int { return int(max(-1<<53, min(truncate(c.number(arg)), 1<<53))) }

func (c call) integerOr(arg, absent int) int {
	if c.Get(arg) == lua.LNil {
		return absent
	}
	return c.integer(arg)
}
