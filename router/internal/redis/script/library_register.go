package script

import (
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

const registerName = "register_function"

// functionFlags are the flags that a function may declare, in the order in which FUNCTION LIST shows them.
var functionFlags = []string{"no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"}

// registry collects the functions that a main chunk registers during Engine.LoadLibrary.
type registry struct {
	chunk        *Script
	functions    []*Script
	bytes, steps int
}

// loadGlobals returns the only global variables of a library's main chunk, and their table "redis". As in Redis, that
// table has no function that reaches the data.
func loadGlobals(redis *lua.LTable) (globals, api *lua.LTable) {
	api = library(functions{registerName: registerFunction, "log": redisLog})
	for k, v := range entries(redis) {
		if name := k.String(); strings.HasPrefix(name, "LOG_") || strings.Contains(name, "_VERSION") || name == "SERVER_NAME" {
			api.RawSet(k, v)
		}
	}
	globals = library(nil)
	globals.RawSetString("redis", api)
	globals.RawSetString("server", api)
	api.Metatable = library(functions{"__index": missingGlobal})
	globals.Metatable = api.Metatable
	return globals, api
}

// registration holds the arguments of redis.register_function.
type registration struct {
	name, description lua.LValue
	callback          *lua.LFunction
	flags             *lua.LTable
}

func registerFunction(c call) int {
	c.insist(c.callbacks != nil, "server.register_function can only be called on FUNCTION LOAD command")
	r := c.registration()
	name, _ := toString(r.name)
	switch called := c.script.Function; {
	case called == nil:
		c.register(name, r)
	case name == called.Name:
		c.rawSet(c.callbacks, lua.LString(name), r.callback)
	}
	return 0
}

func (c call) registration() (r registration) {
	c.insist(c.GetTop() == 1 || c.GetTop() == 2, "wrong number of arguments to server.register_function")
	if c.GetTop() == 2 {
		r.name = c.Get(1)
		r.callback, _ = c.Get(2).(*lua.LFunction)
		c.insist(lua.LVCanConvToString(r.name), "first argument to server.register_function must be a string")
		c.insist(r.callback != nil, "second argument to server.register_function must be a function")
		return r
	}
	named, ok := c.Get(1).(*lua.LTable)
	c.insist(ok, "calling server.register_function with a single argument is only applicable to Lua table (representing named arguments).")
	for k, v := range entries(named) {
		key, ok := toString(k)
		c.insist(ok, "named argument key given to server.register_function must be a string")
		c.charge(len(key))
		switch strings.ToLower(key) {
		case "function_name":
			r.name = v
			c.insist(lua.LVCanConvToString(v), "function_name argument given to server.register_function must be a string")
		case "description":
			r.description = v
			c.insist(lua.LVCanConvToString(v), "description argument given to server.register_function must be a string")
		case "callback":
			r.callback, ok = v.(*lua.LFunction)
			c.insist(ok, "callback argument given to server.register_function must be a function")
		case "flags":
			r.flags, ok = v.(*lua.LTable)
			c.insist(ok, "flags argument to server.register_function must be a table representing function flags")
		default:
			c.insist(false, "unknown argument given to server.register_function")
		}
	}
	c.insist(r.name != nil, "server.register_function must get a function name argument")
	c.insist(r.callback != nil, "server.register_function must get a callback argument")
	return r
}

// register adds a function to the library that is being loaded.
func (c call) register(name string, r registration) {
	all := c.req.registry
	f := &Function{Name: strings.Clone(name), Flags: c.flagsIn(r.flags)}
	all.bytes += registeredBytes + 2*len(name)
	if r.description != nil {
		text, _ := toString(r.description)
		f.Description = new(strings.Clone(text))
		all.bytes += len(text)
	}
	if all.bytes > maxRegistryBytes {
		c.abort(errFullRegistry)
	}
	c.insist(validName(name), badName)
	folded := lua.LString(strings.ToLower(name))
	c.insist(c.callbacks.RawGet(folded) == lua.LNil, "Function already exists in the library")
	c.rawSet(c.callbacks, folded, r.callback)
	all.functions = append(all.functions, &Script{
		Function: f, proto: all.chunk.proto, Shebang: true,
		NoWrites: slices.Contains(f.Flags, "no-writes"), AllowOOM: slices.Contains(f.Flags, "allow-oom"),
	})
}

func (c call) flagsIn(list *lua.LTable) (flags []string) {
	given := make([]bool, len(functionFlags))
	for i := 1; list != nil && element(list, i) != lua.LNil; i++ {
		c.poll()
		text, _ := toString(element(list, i))
		at := slices.IndexFunc(functionFlags, func(flag string) bool { return strings.EqualFold(flag, text) })
		c.insist(at >= 0, "unknown flag given")
		given[at] = true
	}
	for i, flag := range functionFlags {
		if given[i] {
			flags = append(flags, flag)
		}
	}
	return flags
}

// callScalar fails a call of nil, a boolean or a number. The name register_function is the only one that link keeps
// for this message, because the function exists only while a library loads, which a line number does not explain.
func callScalar(c call) int {
	if frame, ok := c.GetStack(0); ok {
		if _, err := c.GetInfo("n", frame, nil); err == nil && frame.Name == registerName {
			c.fail("attempt to call field '%s' (a %s value)", registerName, c.Get(1).Type())
		}
	}
	return unfit("call")(c)
}
