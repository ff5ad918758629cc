package script

import (
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/parse"

	"github.com/miruvor/miruvor/internal/redislimit"
)

// chunkName is the name under which a script appears in Lua error messages.
const chunkName = "user_script"

// notCompiled is the error of a script that is malformed or exceeds a limit.
type notCompiled struct{ error }

func (e notCompiled) Unwrap() error { return e.error }

// IsCompileError reports whether the body of a script has failed to compile.
func IsCompileError(err error) bool { return errors.As(err, new(notCompiled)) }

// largeCompilation is held while a script larger than smallSourceBytes is compiled, so that only one such compilation
// runs at a time.
var largeCompilation sync.Mutex

// Script is a compiled script. It is immutable.
type Script struct {
	SHA      string
	Shebang  bool // the source starts with #!lua
	NoWrites bool // the shebang has the flag no-writes
	AllowOOM bool // the shebang has the flag allow-oom
	Size     int  // the memory that the compiled script takes, in bytes
	// Function is set for a function of a [Library]. The field proto is then the library's main chunk, and SHA is empty.
	Function *Function
	proto    *lua.FunctionProto
}

// SHA returns the SHA-1 of a script's source in hexadecimal. EVALSHA identifies the script by this string.
func SHA(source []byte) string {
	sum := sha1.Sum(source)
	return hex.EncodeToString(sum[:])
}

// Compile compiles a script. Its errors wrap an [Error].
func Compile(source []byte) (*Script, error) {
	s := &Script{SHA: SHA(source)}
	body, err := s.readShebang(string(source))
	if err != nil {
		return nil, err
	}
	if err := s.compile(body, chunkName); err != nil {
		return nil, notCompiled{redislimit.Of(err).Wrap(Error("ERR Error compiling script (new function): " + err.Error()))}
	}
	return s, nil
}

func (s *Script) compile(body, name string) (err error) {
	if len(body) > smallSourceBytes {
		largeCompilation.Lock()
		defer largeCompilation.Unlock()
	}
	s.proto, err = compile(body, name)
	if err != nil {
		return err
	}
	m := marker{seen: map[any]bool{}}
	m.scanCode(s.proto)
	s.Size = m.bytes
	return nil
}

// name identifies the script in errors and in the log. It is empty for a library that is being loaded.
func (s *Script) name() string {
	if s.Function != nil {
		return s.Function.Name
	}
	return s.SHA
}

// readShebang parses an optional first line such as "#!lua flags=no-writes", and stores its flags in s. It returns
// the source without the shebang. The line break stays, so that line numbers do not change.
func (s *Script) readShebang(source string) (string, error) {
	s.Shebang = strings.HasPrefix(source, "#!")
	if !s.Shebang {
		return source, nil
	}
	end := strings.IndexByte(source, '\n')
	if end < 0 || end > smallSourceBytes {
		return "", Error("ERR Invalid script shebang")
	}
	words := strings.Fields(source[:end])
	if words[0] != "#!lua" {
		return "", Error("ERR Unexpected engine in script shebang: " + words[0])
	}
	for _, option := range words[1:] {
		flags, ok := strings.CutPrefix(option, "flags=")
		if !ok {
			return "", Error("ERR Unknown lua shebang option: " + option)
		}
		if flags == "" {
			continue
		}
		for flag := range strings.SplitSeq(flags, ",") {
			switch flag {
			case "no-writes":
				s.NoWrites = true
			case "allow-oom":
				s.AllowOOM = true
			case "allow-stale", "no-cluster", "allow-cross-slot-keys":
			default:
				return "", Error("ERR Unexpected flag in script shebang: " + flag)
			}
		}
	}
	return source[end:], nil
}

func compile(source, name string) (proto *lua.FunctionProto, err error) {
	defer func() {
		switch failure := recover().(type) {
		case nil:
		case error:
			err = fmt.Errorf("%s:%w", name, failure)
		default:
			err = fmt.Errorf("%s:%v", name, failure)
		}
	}()
	const tooLarge = "script has more than %d bytes or %d tokens: pass data as arguments"
	if len(source) > MaxSourceBytes {
		refuseAtLimit(1, tooLarge, MaxSourceBytes, maxTokens)
	}
	source = normalize(source)
	if tooManyTokens(source) {
		refuseAtLimit(1, tooLarge, MaxSourceBytes, maxTokens)
	}
	chunk, err := parse.Parse(strings.NewReader(source), name)
	if syntax, ok := errors.AsType[*parse.Error](err); ok {
		if syntax.Pos.Line == parse.EOF {
			syntax.Pos.Line = 1 + strings.Count(source, "\n")
			syntax.Token = "<eof>"
		}
		refuse(syntax.Pos.Line, "%s near '%.80s'", syntax.Message, syntax.Token)
	} else if err != nil {
		return nil, err
	}
	r := rewriter{constants: map[string]bool{}}
	proto, err = lua.Compile(r.block(chunk), name)
	if failure, ok := errors.AsType[*lua.CompileError](err); ok {
		refuse(max(failure.Line, 1), "%s", failure.Message)
	} else if err != nil {
		return nil, err
	}
	link(proto)
	return proto, nil
}

// refuse aborts the compilation with an error. It panics, and the function compile recovers.
func refuse(line int, format string, args ...any) {
	panic(fmt.Sprintf("%d: %s", line, fmt.Sprintf(format, args...)))
}

// refuseAtLimit is like refuse, for a script that Redis would compile.
func refuseAtLimit(line int, format string, args ...any) {
	panic(redislimit.Script.Errorf("%d: %s", line, fmt.Sprintf(format, args...)))
}

func tooManyTokens(source string) bool {
	if len(source) <= maxTokens {
		return false
	}
	scanner := parse.NewScanner(strings.NewReader(source), "")
	for range maxTokens + 1 {
		if token, err := scanner.Scan(&parse.Lexer{}); err != nil || token.Type == parse.EOF {
			return false
		}
	}
	return true
}

// link prepares a compiled Lua function for running. Before the compilation, some Lua operations were rewritten as
// calls of Go functions, with string constants as placeholders for those functions (rewrite.go). link replaces each
// placeholder with its Go function. It also drops the data that is not needed at run time.
func link(p *lua.FunctionProto) {
	if len(p.DbgUpvalues) > math.MaxUint8 {
		refuseAtLimit(p.LineDefined, "function has more than %d upvalues", math.MaxUint8)
	}
	for i, k := range p.Constants {
		if name, ok := strings.CutPrefix(k.String(), operatorPrefix); ok {
			p.Constants[i] = operators.RawGetString(name)
		}
	}
	// Lua 5.1 gives a variadic function its arguments in a table named "arg". Keep gopher-lua from building this
	// table. packVarargs builds it instead, and counts it towards the script's memory limit.
	p.IsVarArg &^= lua.VarArgNeedsArg
	p.Code = slices.Clone(p.Code)
	p.DbgSourcePositions = slices.Clone(p.DbgSourcePositions)
	p.DbgCalls = append([]lua.DbgCall(nil), slices.DeleteFunc(p.DbgCalls, func(c lua.DbgCall) bool { return c.Name != registerName })...)
	p.DbgLocals = nil
	p.DbgUpvalues = nil
	for _, inner := range p.FunctionPrototypes {
		link(inner)
	}
}
