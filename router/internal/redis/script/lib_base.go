package script

import (
	"errors"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// baseLibrary returns the global variables of scripts. None of them gives access to files or the operating system.
func baseLibrary() *lua.LTable {
	next := native("next", baseNext)
	nextIndex := native("ipairs", baseNextIndex)
	t := library(functions{
		"assert":         baseAssert,
		"collectgarbage": baseCollectGarbage,
		"error":          baseError,
		"gcinfo":         func(c call) int { return c.results(lua.LNumber(c.used >> 10)) },
		"getmetatable":   baseGetMetatable,
		"ipairs":         func(c call) int { return c.results(nextIndex, c.table(), lua.LNumber(0)) },
		"load":           baseLoad,
		"loadstring":     func(c call) int { return c.load(c.text(1), c.textOr(2, c.text(1))) },
		"next":           baseNext,
		"pairs":          func(c call) int { return c.results(next, c.table(), lua.LNil) },
		"pcall":          basePcall,
		"rawequal":       func(c call) int { return c.results(lua.LBool(c.value(1) == c.value(2))) },
		"rawget":         func(c call) int { return c.results(rawGet(c.table(), c.value(2))) },
		"rawset":         func(c call) int { c.rawSet(c.table(), c.value(2), c.value(3)); return c.results(c.Get(1)) },
		"select":         baseSelect,
		"setmetatable":   baseSetMetatable,
		"tonumber":       baseToNumber,
		"tostring":       baseToString,
		"type":           func(c call) int { return c.results(lua.LString(c.value(1).Type().String())) },
		"unpack":         baseUnpack,
		"xpcall":         baseXpcall,
	})
	t.RawSetString("_VERSION", lua.LString(lua.LuaVersion))
	redis := redisLibrary()
	t.RawSetString("redis", redis)
	t.RawSetString("server", redis) // Valkey's name for the redis library
	t.RawSetString("math", mathLibrary())
	t.RawSetString("os", osLibrary())
	t.RawSetString("bit", bitLibrary())
	t.RawSetString("table", tableLibrary())
	t.RawSetString("string", stringLibrary())
	t.RawSetString("cjson", jsonLibrary())
	t.RawSetString("cmsgpack", msgpackLibrary())
	t.RawSetString("struct", structLibrary())
	return t
}

func missingGlobal(c call) int {
	c.fail("Script attempted to access nonexistent global variable '%s'", c.text(2))
	return 0
}

func baseAssert(c call) int {
	if lua.LVIsFalse(c.value(1)) {
		c.throwAt(1, c.textOr(2, "assertion failed!"))
	}
	return c.GetTop()
}

func baseCollectGarbage(c call) int {
	if c.textOr(1, "collect") == "count" {
		return c.results(lua.LNumber(c.reachableBytes()) / 1024)
	}
	return c.results(lua.LNumber(0))
}

func baseError(c call) int {
	level := c.integerOr(2, 1)
	if message, ok := toString(c.Get(1)); ok && level > 0 {
		c.throwAt(level, message)
	}
	c.throw(c.Get(1))
	return 0
}

// basePcall returns the error of a Redis command as a string, as Redis does.
func basePcall(c call) int {
	c.value(1)
	thrown := c.try(c.GetTop())
	if thrown == nil {
		return c.GetTop()
	}
	if t, ok := thrown.(*lua.LTable); ok && lua.LVCanConvToString(t.RawGetString("err")) {
		thrown = t.RawGetString("err")
	}
	return c.results(lua.LFalse, thrown)
}

func baseXpcall(c call) int {
	f, handler := c.Get(1), c.value(2)
	c.SetTop(0)
	c.results(handler, f)
	thrown := c.try(1)
	if thrown == nil {
		return c.GetTop() - 1
	}
	c.Push(thrown)
	if c.try(2) != nil {
		return c.results(lua.LFalse, lua.LString("error in error handling"))
	}
	return c.results(lua.LFalse, c.Get(2))
}

func baseGetMetatable(c call) int {
	if t, ok := c.value(1).(*lua.LTable); (ok && t.Metatable == readOnly) || c.GetMetatable(c.Get(1)) == scalarMetatable {
		return c.results(lua.LNil)
	}
	return c.results(c.GetMetatable(c.Get(1)))
}

func baseSetMetatable(c call) int {
	t, meta := c.table(), c.Get(2)
	c.require(c.GetTop() > 1 && (meta == lua.LNil || meta.Type() == lua.LTTable), 2, "nil or table expected")
	if c.GetMetaField(t, "__metatable") != lua.LNil {
		c.fail("cannot change a protected metatable")
	}
	c.requireWritable(t)
	t.Metatable = meta
	return c.results(t)
}

func baseLoad(c call) int {
	var source []byte
	for {
		piece, _ := toString(c.invoke(c.function(1)))
		if piece == "" {
			return c.load(string(source), c.textOr(2, "=(load)"))
		}
		source = c.write(source, piece)
	}
}

func (c call) load(source, name string) int {
	name = name[:min(len(name), 60)]
	if strings.HasPrefix(name, "=") || strings.HasPrefix(name, "@") {
		name = strings.Clone(name[1:])
	} else {
		name = `[string "` + name + `"]`
	}
	c.charge(len(source) + min(len(source)+4, maxTokens)*tokenBytes)
	proto, err := compile(source, name)
	if err != nil {
		return c.results(lua.LNil, lua.LString(err.Error()))
	}
	return c.results(c.NewFunctionFromProto(proto))
}

func baseNext(c call) int {
	t, key := c.table(), c.Get(2)
	if key != lua.LNil && !hadKey(t, key) {
		c.throw(lua.LString("invalid key to 'next'"))
	}
	k, v := nextEntry(t, key)
	if k == lua.LNil {
		return c.results(k)
	}
	return c.results(k, v)
}

func baseNextIndex(c call) int {
	i := c.integer(2) + 1
	if v := element(c.table(), i); v != lua.LNil {
		return c.results(lua.LNumber(i), v)
	}
	return 0
}

func baseSelect(c call) int {
	top := c.GetTop()
	if c.Get(1) == lua.LString("#") {
		return c.results(lua.LNumber(top - 1))
	}
	i := min(c.integer(1), top)
	if i < 0 {
		i += top
	}
	c.require(i >= 1, 1, "index out of range")
	return top - i
}

func baseToNumber(c call) int {
	base := c.integerOr(2, 10)
	if base == 10 {
		if n, ok := toNumber(c.value(1)); ok {
			return c.results(lua.LNumber(n))
		}
		return c.results(lua.LNil)
	}
	digits := strings.ToLower(strings.Trim(c.text(1), spaces))
	c.require(base >= 2 && base <= 36, 2, "base out of range")
	digits, negative := strings.CutPrefix(strings.TrimPrefix(digits, "+"), "-")
	if base == 16 {
		digits = strings.TrimPrefix(digits, "0x")
	}
	n, err := strconv.ParseUint(digits, base, 64)
	if errors.Is(err, strconv.ErrSyntax) {
		return c.results(lua.LNil)
	}
	if negative {
		n = -n
	}
	return c.results(lua.LNumber(n))
}

func baseToString(c call) int {
	v := c.value(1)
	if handler := c.GetMetaField(v, "__tostring"); handler != lua.LNil {
		return c.results(c.invoke(handler, v))
	}
	c.charge(2 * boxBytes)
	return c.results(lua.LString(display(v)))
}

func baseUnpack(c call) int {
	t := c.table()
	first := c.integerOr(2, 1)
	last := c.integerOr(3, lengthOf(t))
	count := max(last-first+1, 0)
	if count+c.GetTop() > maxResults {
		c.fail("too many results to unpack")
	}
	for i := range count {
		c.Push(element(t, first+i))
	}
	return count
}
