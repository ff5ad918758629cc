package script

import (
	"math"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// operators holds Go implementations of Lua operations, such as concatenation. Before a script is compiled,
// rewrite.go replaces those operations with calls of these functions. The script's source cannot call them directly.
var operators = library(functions{
	"get":       func(c call) int { return c.results(c.index(c.Get(1), c.Get(2))) },
	"set":       func(c call) int { c.assign(c.Get(1), c.Get(2), c.Get(3)); return 0 },
	"setGlobal": func(c call) int { c.fail(readOnlyMessage); return 0 },
	"values":    func(c call) int { return c.GetTop() },
	"modulo":    arithmetic("__mod", func(a, b float64) float64 { return a - float64(math.Floor(a/b)*b) }),
	"concat":    concat,
	"length":    lengthOperator,
	"spread":    spread,
	"table":     construct,
	"closure":   chargeClosure,
	"forNumber": forNumber,
	"arg":       packVarargs,
})

func (c call) index(object, key lua.LValue) lua.LValue {
	for range maxMetatableChain {
		t, isTable := object.(*lua.LTable)
		if isTable {
			if v := rawGet(t, key); v != lua.LNil {
				return v
			}
		}
		handler := c.GetMetaField(object, "__index")
		switch {
		case handler == lua.LNil && isTable:
			return lua.LNil
		case handler == lua.LNil:
			c.fail("attempt to index a %s value", object.Type())
		case handler.Type() == lua.LTFunction:
			return c.invoke(handler, object, key)
		}
		object = handler
		c.poll()
	}
	c.fail("loop in gettable")
	return nil
}

func (c call) assign(object, key, v lua.LValue) {
	for range maxMetatableChain {
		t, isTable := object.(*lua.LTable)
		handler := c.GetMetaField(object, "__newindex")
		switch {
		case !isTable:
			c.fail("attempt to index a %s value", object.Type())
		case !c.writable(t):
			c.fail(readOnlyMessage)
		case handler == lua.LNil || rawGet(t, key) != lua.LNil:
			c.rawSet(t, key, v)
			return
		case handler.Type() == lua.LTFunction:
			c.invoke(handler, object, key, v)
			return
		}
		object = handler
		c.poll()
	}
	c.fail("loop in settable")
}

// scalarMetatable is the metatable of nil, booleans and numbers. It makes invalid operations on those values fail
// with the same messages as in standard Lua.
var scalarMetatable = library(functions{"__call": callScalar, "__unm": unfit("perform arithmetic on")})

func unfit(verb string) func(call) int {
	return func(c call) int { c.fail("attempt to %s a %s value", verb, c.Get(1).Type()); return 0 }
}

// stringMetatable returns the metatable of Lua strings, which provides their methods and arithmetic on numeric
// strings. gopher-lua's own arithmetic is not used, because it would read "010" as octal.
func stringMetatable(methods lua.LValue) *lua.LTable {
	t := library(functions{
		"__add": arithmetic("__add", func(a, b float64) float64 { return a + b }),
		"__sub": arithmetic("__sub", func(a, b float64) float64 { return a - b }),
		"__mul": arithmetic("__mul", func(a, b float64) float64 { return a * b }),
		"__div": arithmetic("__div", func(a, b float64) float64 { return a / b }),
		"__pow": arithmetic("__pow", math.Pow),
		"__unm": arithmetic("__unm", func(a, _ float64) float64 { return -a }),
	})
	t.RawSetString("__index", methods)
	return t
}

func arithmetic(event string, f func(a, b float64) float64) func(call) int {
	return func(c call) int {
		left, right := c.Get(1), c.Get(-1)
		a, leftOK := toNumber(left)
		b, rightOK := toNumber(right)
		if leftOK && rightOK {
			return c.results(lua.LNumber(f(a, b)))
		}
		return c.results(c.metamethod(event, "perform arithmetic on", left, right, leftOK))
	}
}

// metamethod applies a binary operator through an operand's metamethod. It is for operands whose types the operator
// does not accept directly.
func (c call) metamethod(event, verb string, left, right lua.LValue, leftFits bool) lua.LValue {
	for _, v := range []lua.LValue{left, right} {
		if handler := c.GetMetaField(v, event); handler != lua.LNil && v.Type() == lua.LTTable {
			return c.invoke(handler, left, right)
		}
	}
	if leftFits {
		left = right
	}
	c.fail("attempt to %s a %s value", verb, left.Type())
	return nil
}

// concat implements Lua's ".." operator. It joins its arguments from right to left, and joins each series of adjacent
// strings and numbers in one step.
func concat(c call) int {
	for top := c.GetTop(); top > 1; top = c.GetTop() {
		first := top + 1
		for first > 1 && lua.LVCanConvToString(c.Get(first-1)) {
			first--
		}
		if first >= top {
			first = top - 1
			left := c.Get(first)
			c.Replace(first, c.metamethod("__concat", "concatenate", left, c.Get(top), lua.LVCanConvToString(left)))
		} else {
			parts, size := make([]string, 0, 8), boxBytes
			for i := first; i <= top; i++ {
				parts = append(parts, c.text(i))
				size += len(parts[i-first])
			}
			c.charge(size)
			c.Replace(first, lua.LString(strings.Join(parts, "")))
		}
		c.SetTop(first)
	}
	return 1
}

// lengthOperator ignores the metamethod __len, as Lua 5.1 does for tables.
func lengthOperator(c call) int {
	switch v := c.Get(1).(type) {
	case lua.LString:
		return c.results(lua.LNumber(len(v)))
	case *lua.LTable:
		return c.results(lua.LNumber(lengthOf(v)))
	}
	return unfit("get length of")(c)
}

// spread unpacks a list into separate Lua values, and appends any further arguments. For example, spread({1, 2}, 3)
// returns 1, 2, 3. Rewritten scripts use it for expression lists that would need too many Lua registers.
func spread(c call) int {
	top := c.GetTop()
	c.results(arrayOf(c.table())...)
	for i := 2; i <= top; i++ {
		c.Push(c.Get(i))
	}
	return c.GetTop() - top
}

// These letters tell the function "construct" which fields of a Lua table constructor have a key. For example, {10, x
// = 20} is described by the layout string "pk".
const (
	positionalField = "p"
	keyedField      = "k"
)

// construct builds a Lua table. Before a script is compiled, its table constructors, such as {10, x = 20}, are
// replaced with calls of this function. The call's arguments are:
//   - The layout, here "pk". It has a "p" for each positional field, and a "k" for each field with a key.
//   - A list of keys and values. It is used only if there are too many to pass as arguments.
//   - The remaining keys and values, here 10, "x", 20. They include all results of a final call or "...".
func construct(c call) int {
	layout := c.text(1)
	values := make([]lua.LValue, 0, 16)
	if list, ok := c.Get(2).(*lua.LTable); ok {
		values = append(values, arrayOf(list)...)
	}
	for i := 3; i <= c.GetTop(); i++ {
		values = append(values, c.Get(i))
	}
	length := len(values) - 2*strings.Count(layout, keyedField)
	t := c.newTable(length)
	keyed := make([]lua.LValue, 0, 16)
	for field := 0; len(values) > 0; field++ {
		if field < len(layout) && layout[field] == keyedField[0] {
			keyed = append(keyed, values[:2]...)
			values = values[2:]
		} else {
			t.RawSetInt(len(arrayOf(t))+1, detach(values[0]))
			values = values[1:]
		}
	}
	for ; len(keyed) > 0; keyed = keyed[2:] {
		if i, ok := arrayIndex(keyed[0]); !ok || i > length { // a positional field overrides a keyed one
			c.rawSet(t, keyed[0], keyed[1])
		}
	}
	return c.results(t)
}

func chargeClosure(c call) int {
	c.charge(functionBytes + len(c.function(1).Upvalues)*upvalueBytes)
	return 1
}

func forNumber(c call) int {
	n, ok := toNumber(c.Get(1))
	if !ok {
		c.fail("'for' %s must be a number", c.text(2))
	}
	return c.results(lua.LNumber(n))
}

// packVarargs builds the table named "arg" that Lua 5.1 gives to variadic functions.
func packVarargs(c call) int {
	t := c.newTable(c.GetTop())
	for i := 1; i <= c.GetTop(); i++ {
		t.RawSetInt(i, detach(c.Get(i)))
	}
	c.rawSet(t, lua.LString("n"), lua.LNumber(c.GetTop()))
	return c.results(t)
}
