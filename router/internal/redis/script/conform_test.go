package script_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/internal/redis/script"
)

var programs = flag.Int("programs", 300, "random scripts of each kind to compare with Redis")

// comparison runs scripts here and in Redis. The commands of both go to that Redis.
type comparison struct {
	*testing.T
	engine *script.Engine
	redis  server
}

// server answers a command in a version of RESP.
type server func(proto int, args ...string) string

func newComparison(t *testing.T, redis server) comparison {
	return comparison{t, script.NewEngine(script.Config{Timeout: never}), redis}
}

func realRedis(t *testing.T) server {
	addr := redistest.Redis70(t)
	conns := map[int]*redistest.Conn{2: redistest.Dial(t, addr), 3: redistest.Dial(t, addr)}
	conns[3].Do("HELLO", "3")
	return func(proto int, args ...string) string { return conns[proto].Do(args...) }
}

func (c comparison) call(args [][]byte, proto int) ([]byte, error) {
	var words []string
	for _, a := range args {
		words = append(words, string(a))
	}
	return []byte(c.redis(proto, words...)), nil
}

func (c comparison) compare(source string, proto int) (reply string) {
	c.Helper()
	var got []byte
	compiled, err := script.Compile([]byte(source))
	if err == nil {
		req := script.Request{Keys: [][]byte{[]byte("key")}, Args: [][]byte{[]byte("5"), {0, 255}}, Proto: proto, Call: c.call}
		got, err = c.engine.Run(c.Context(), compiled, req, nil)
	}
	if err != nil {
		got = fmt.Appendf(nil, "-%s\r\n", err)
	}
	want := c.redis(proto, "EVAL", source, "1", "key", "5", "\x00\xff")
	if string(got) != want {
		c.Errorf("RESP%d: %s\n here: %q\nRedis: %q", proto, source, got, want)
	}
	return want
}

const show = `local function show(...) local t = {...} for i = 1, select('#', ...) do t[i] = type(t[i]) .. ' ' .. tostring(t[i]) end return t end `

func TestScriptsGetTheRepliesOfRedis(t *testing.T) { compareListedScripts(t, recordedRedis(t)) }

func compareListedScripts(t *testing.T, redis server) {
	c := newComparison(t, redis)
	text, err := os.ReadFile("testdata/same.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(string(text), "\n") {
		if values, ok := strings.CutPrefix(line, "="); ok {
			line = show + "return show(" + values + ")"
		}
		for _, proto := range []int{2, 3} {
			c.compare(strings.ReplaceAll(line, "¶", "\n"), proto)
		}
	}
}

// grammar maps a symbol to its alternatives. The first must lead to an end.
var grammar = map[string][]string{
	"var":    {"a", "b", "c", "t.x", "t[1]", "t[7]"},
	"digit":  {"1", "2", "3"},
	"atom":   {"$var", "$var", "$digit", "nil", "false", "true", "'s'"},
	"number": {"$digit", "num($value)", "($number + $number)", "($number % $digit)", "$number / 3", "(2 - $number)", "#tostring(($value))", "#{$values, $atom}"},
	"value": {
		"$atom", "$atom", "$number", "$value and $value", "$value or $value", "($value)", "not ($value)", "($value) == ($value)", "$number < $number",
		"$number .. ''", "id($values)", "t:id($values)", "(...)", "...", "({$values})[$digit]", "({$value, x=$value, [5]=$value}).x", "select('#', $values)",
		"(function(c, ...) return $values end)($values)",
	},
	"values": {"$value", "$value, $values"},
	"block":  {"$statement;", "$statement; $block", "$statement; $block"},
	"body":   {"$block", "$block if $value then $block break end $block"},
	"statement": {
		"log($values)", "$var = $values", "$var, $var = $values", "local a, b = $values", "local c = $values", "local b", "do $block end",
		"if $value then $block end", "if $value then $block elseif $value then else $block end",
		"for a = 1, $digit do $body end", "for b, c in ipairs{$values} do $body end", "while ($value) and fuel() do $body end",
		"repeat $body until $value or not fuel()", "later[#later + 1] = function(...) $var = $value return a, b, c end",
		"log(pcall(function(a, ...) $block if $value then error('e') end return $values end, $values))",
		"local function f(b, ...) $block return $values end log(f($values))",
	},

	"subject": {"$letter$letter", "$letter$subject", "$subject$subject"},
	"letter":  {"a", "a", "b", "B", "1", " ", "(", ")", "-", "]"},
	"class":   {"$letter", ".", "%a", "%d", "%S", "%p", "%u", "%W", "%(", "[$class$class]", "[^$class]", "[a-c]"},
	"item":    {"$class", "$class*", "$class+", "$class-", "$class?", "($pattern)", "()", "%1", "%b()", "%f[%w]", "^", "$"},
	"pattern": {"$item", "$item$pattern"},
}

var symbol = regexp.MustCompile(`\$(var|digit|atom|number|values?|block|body|statement|subject|letter|class|item|pattern)`)

func generate(r *rand.Rand, template string, depth int) string {
	return symbol.ReplaceAllStringFunc(template, func(name string) string {
		choices := grammar[name[1:]]
		if depth <= 0 && name != "$atom" && name != "$var" {
			choices = choices[:1]
		}
		return generate(r, choices[r.IntN(len(choices))], depth-1)
	})
}

func TestRandomScriptsGetTheRepliesOfRedis(t *testing.T) {
	templates := []string{
		show + `local out, later, steps, t, a, b, c = {}, {}, 0, {id=function(_, ...) return ... end}, 1, false
		local function log(...) out[#out + 1] = show(...) end
		local function id(...) return ... end
		local function num(v) return tonumber(v) or 4 end
		local function fuel() steps = steps + 1 return steps % 3 > 0 and steps < 50 end
		$block $block
		for _, f in ipairs(later) do log(f(8, 9)) end log(a, b, c, t.x, t[1], t[7]) return out`,

		`local s, p, all = '$subject', '$pattern', {}
		pcall(function() for a, b in s:gmatch(p) do all[#all + 1] = {a, b} end end)
		return {all, {pcall(string.find, s, p)}, {pcall(string.match, s, p, $digit)}, {pcall(string.gsub, s, p, '<%1>')}}`,
	}
	for i, template := range templates {
		t.Run(strconv.Itoa(i), func(t *testing.T) {
			c := newComparison(t, realRedis(t))
			for seed := 0; seed < *programs && !t.Failed(); seed++ {
				source := generate(rand.New(rand.NewPCG(uint64(seed), 0)), template, 4+seed%5)
				if reply := c.compare(source, 2); reply[0] != '*' {
					t.Errorf("the generated script fails: %s\n%s", reply, source)
				}
			}
		})
	}
}
