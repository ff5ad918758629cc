package script

import (
	"log/slog"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

func redisLibrary() *lua.LTable {
	t := library(functions{
		"call":          redisCall,
		"pcall":         func(c call) int { reply, _ := c.command(); return c.results(reply) },
		"error_reply":   redisErrorReply,
		"status_reply":  redisStatusReply,
		"sha1hex":       redisSHA,
		"log":           redisLog,
		"setresp":       redisSetResp,
		"acl_check_cmd": redisCheckCommand,
		// The next four functions have no effect, and exist only for compatibility with Redis. The cluster always
		// replicates a script's writes, never the script itself, and there is no debugger.
		"set_repl":           redisSetRepl,
		"replicate_commands": func(c call) int { return c.results(lua.LTrue) },
		"breakpoint":         func(c call) int { return c.results(lua.LFalse) },
		"debug":              func(call) int { return 0 },
	})
	for name, n := range map[string]lua.LNumber{
		"LOG_DEBUG": 0, "LOG_VERBOSE": 1, "LOG_NOTICE": 2, "LOG_WARNING": 3,
		"REPL_NONE": 0, "REPL_AOF": 1, "REPL_SLAVE": 2, "REPL_REPLICA": 2, "REPL_ALL": 3,
		"REDIS_VERSION_NUM": 0x07_04_00, "VALKEY_VERSION_NUM": 0x07_02_05,
	} {
		t.RawSetString(name, n)
	}
	t.RawSetString("REDIS_VERSION", lua.LString("7.4.0"))
	// Scripts written for Valkey check these fields. The version is an early one, so that scripts do not expect the
	// commands of later versions.
	t.RawSetString("VALKEY_VERSION", lua.LString("7.2.5"))
	t.RawSetString("SERVER_NAME", lua.LString("miruvor"))
	return t
}

func (c call) errorTable(text string) lua.LValue { return c.tableOf("err", c.substring(text)) }

// insist throws an error unless the argument ok is true. The error is a table, as all errors of the redis library
// are.
func (c call) insist(ok bool, problem string) {
	if !ok {
		c.throw(c.errorTable("ERR " + problem))
	}
}

func redisCall(c call) int {
	reply, failed := c.command()
	if failed {
		c.throw(reply)
	}
	return c.results(reply)
}

func (c call) command() (reply lua.LValue, failed bool) {
	args, problem := c.commandArgs()
	if problem != "" {
		return c.errorTable("ERR " + problem), true
	}
	c.steps += commandSteps
	raw, err := c.req.Call(args, c.proto)
	if err != nil {
		c.abort(err)
	}
	reader := replyReader{c, raw}
	return reader.read(), raw[0] == '-'
}

func (c call) commandArgs() (args [][]byte, problem string) {
	if c.GetTop() == 0 {
		return nil, "Please specify at least one argument for this redis lib call"
	}
	args = make([][]byte, c.GetTop())
	room := make([]byte, sharedArgBytes)
	for i := range args {
		var text string
		switch v := c.Get(i + 1).(type) {
		case lua.LString:
			c.charge(len(v))
			text = string(v)
		case lua.LNumber:
			text = formatNumber(float64(v), exactDigits)
		default:
			return nil, "Lua redis lib command arguments must be strings or integers"
		}
		if len(text) > len(room) {
			args[i] = []byte(text)
			continue
		}
		n := copy(room, text)
		args[i], room = room[:n:n], room[n:]
	}
	return args, ""
}

const wrongArguments = "ERR wrong number or type of arguments"

func redisErrorReply(c call) int {
	if c.GetTop() != 1 || c.Get(1).Type() != lua.LTString {
		return c.results(c.errorTable(wrongArguments))
	}
	code, message, ok := strings.Cut(strings.TrimPrefix(cString(c.text(1)), "-"), " ")
	if !ok {
		code, message = "ERR", code
	}
	return c.results(c.errorTable(code + " " + strings.Trim(message, "\r\n")))
}

func redisStatusReply(c call) int {
	if c.GetTop() != 1 || c.Get(1).Type() != lua.LTString {
		return c.results(c.errorTable(wrongArguments))
	}
	return c.results(c.tableOf("ok", c.Get(1)))
}

func redisSHA(c call) int {
	c.insist(c.GetTop() == 1, "wrong number of arguments")
	text, _ := toString(c.Get(1))
	return c.results(c.substring(SHA([]byte(text))))
}

func redisLog(c call) int {
	levels := []slog.Level{slog.LevelDebug, slog.LevelDebug, slog.LevelInfo, slog.LevelWarn}
	c.insist(c.GetTop() >= 2, "redis.log() requires two arguments or more.")
	n, ok := toNumber(c.Get(1))
	c.insist(ok, "First argument must be a number (log level).")
	c.insist(n >= 0 && n < float64(len(levels)), "Invalid debug level.")
	logger, level := c.engine.cfg.Log, levels[int(n)]
	// A library's main chunk runs again for each call, and would repeat its lines.
	repeated := c.callbacks != nil && c.script.Function != nil
	if repeated || c.req.Quiet || !logger.Enabled(c.ctx, level) || !c.engine.logRate.Allow() {
		return 0
	}
	var line []byte
	for i := 2; i <= c.GetTop() && len(line) < maxLogLineBytes; i++ {
		if word, ok := toString(c.Get(i)); ok {
			line = append(append(line, word[:min(len(word), maxLogLineBytes-len(line))]...), ' ')
		}
	}
	logger.Log(c.ctx, level, "message from a script", "sha", c.script.name(), "text", strings.TrimSuffix(string(line), " "))
	return 0
}

func redisSetResp(c call) int {
	c.insist(c.GetTop() == 1, "redis.setresp() requires one argument.")
	n, _ := toNumber(c.Get(1))
	c.insist(n == 2 || n == 3, "RESP version must be 2 or 3.")
	c.proto = int(n)
	return 0
}

func redisSetRepl(c call) int {
	c.insist(c.GetTop() == 1, "redis.set_repl() requires two arguments.")
	n, _ := toNumber(c.Get(1))
	c.insist(n >= 0 && n <= 3, "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.")
	return 0
}

func redisCheckCommand(c call) int {
	args, problem := c.commandArgs()
	c.insist(problem == "", problem)
	if c.req.Allowed == nil {
		return c.results(lua.LTrue)
	}
	allowed, known := c.req.Allowed(args)
	c.insist(known, "Invalid command passed to redis.acl_check_cmd()")
	return c.results(lua.LBool(allowed))
}
