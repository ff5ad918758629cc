package script_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/internal/redis/script"
)

const never = time.Hour

// eval returns the reply of a script, or the text of its error. Its commands call onCommand.
func eval(ctx context.Context, e *script.Engine, source string, onCommand func() error) string {
	compiled, err := script.Compile([]byte(source))
	if err != nil {
		return err.Error()
	}
	call := func([][]byte, int) ([]byte, error) { return []byte(":1\r\n"), onCommand() }
	reply, err := e.Run(ctx, compiled, script.Request{Proto: 2, Call: call}, nil)
	if err != nil {
		return err.Error()
	}
	return string(reply)
}

func expect(t *testing.T, e *script.Engine, source, want string) {
	t.Helper()
	if got := eval(t.Context(), e, source, nil); !strings.Contains(got, want) {
		t.Errorf("%.200s\ngot %.200q, want %q", source, got, want)
	}
}

func TestTheTimeLimitEndsEveryLoop(t *testing.T) {
	e := script.NewEngine(script.Config{Timeout: 30 * time.Millisecond})
	for _, source := range []string{
		`while true do end`,
		`while true do pcall(function() while true do end end) end`,
		`local function spin() repeat until false end return xpcall(spin, spin)`,
		`local function f() return f() end return pcall(f)`,
		`return pcall(string.find, ('a'):rep(99), ('a*'):rep(99) .. 'b')`,
		`return ('a'):rep(1e6):match('[' .. ('b'):rep(1e6) .. 'a]*')`,
		`return ('('):rep(1e7):gsub('%b()', '')`,
		`return ('a'):rep(2e7):find(('a'):rep(1e7) .. 'b', 1, true)`,
		`table.insert({}, -2^50, 1)`,
		`loadstring('while true do end')()`,
	} {
		expect(t, e, source, "exceeded the time limit of 30ms")
	}
}

func TestTheMemoryLimitComesBeforeTheAllocation(t *testing.T) {
	e := script.NewEngine(script.Config{Timeout: never, MaxBytes: 1 << 20})
	const prelude = `local s, wide = ('x'):rep(1e5), {} for i = 1, 15 do wide = {wide, wide, wide, wide, wide} end `
	for _, source := range []string{
		`while true do s = s .. s end`,
		`while true do pcall(function() s = s .. s end) end`,
		`s:rep(1e15)`,
		`s:gsub('.', s)`,
		`s:match(('('):rep(30) .. '.*' .. (')'):rep(30))`,
		`table.concat({s:byte(1, 5000)}, s)`,
		`string.format(('%s'):rep(12), s, s, s, s, s, s, s, s, s, s, s, s)`,
		`local function f() s:gsub('$', f) end f()`,
		`local function f(...) f(s .. 1, ...) end f()`,
		`local function f(...) f(1, ...) end f()`,
		`cjson.encode(wide)`,
		`cmsgpack.pack(wide)`,
		`return wide`,
		`cjson.decode('[' .. ('{},'):rep(1e5) .. '1]')`,
		`cmsgpack.unpack('\221\0\1\134\161' .. ('\192'):rep(1e5) .. '\1')`,
		`load(function() return s end)`,
	} {
		expect(t, e, prelude+source, "exceeded the memory limit of 1.0 MiB")
	}
}

// A length that walked the cleared elements would take 10^11 steps.
func TestTheLengthOfAnEmptiedListIsCheap(t *testing.T) {
	e := script.NewEngine(script.Config{Timeout: time.Minute})
	expect(t, e, `local t = {n=0} for i = 1, 5e5 do t[i] = i end while #t > 0 do t[#t] = nil end return #t`, ":0")
}

// docs/guides/scripts.md gives this figure.
func TestASmallObjectTakesAboutOneKiB(t *testing.T) {
	e := script.NewEngine(script.Config{Timeout: never, MaxBytes: 32 << 20})
	expect(t, e, `return #cjson.decode('[' .. ('{"id":1},'):rep(29999) .. '{"id":1}]')`, ":30000")
}

func liveBytes() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestTheMemoryLimitHoldsOnTheGoHeap(t *testing.T) {
	const limit = 1 << 20
	e := script.NewEngine(script.Config{Timeout: never, MaxBytes: limit})
	for _, step := range []string{
		`t[i] = i`,
		`for j = 200, 210 do t[i] = j end`,
		`t[i * 1000] = i`,
		`t['k' .. i] = true`,
		`t = {t}`,
		`t = {next=t, [0]=1}`,
		`local k = {s .. i} t[k] = 1 t[k] = nil`,
		`t = setmetatable({}, t)`,
		`local previous = t t = function() return previous, i end`,
		`t = (function(...) return arg end)(t)`,
		`t[i] = (s .. i):sub(1, 40)`,
		`t[i] = (s .. i):gmatch('.')`,
		`t[i] = select(2, pcall(function() error(s) end))`,
		`t[i] = loadstring('return function() end')`,
	} {
		before, peak := liveBytes(), int64(0)
		source := `local t, s, due = {}, ('x'):rep(1000), 200 for i = 1, 1e9 do ` + step + ` if i > due then due = i * 1.3 redis.call('measure') end end`
		got := eval(t.Context(), e, source, func() error {
			if peak = max(peak, liveBytes()-before); peak > 2*limit {
				return errors.New("not stopped")
			}
			return nil
		})
		t.Logf("%.2f of the limit: %s", float64(peak)/limit, step)
		if !strings.Contains(got, "memory limit") {
			t.Errorf("%s: %q with %d bytes", step, got, peak)
		}
	}
}

func TestGarbageAndSharedValuesDoNotCount(t *testing.T) {
	e := script.NewEngine(script.Config{Timeout: never, MaxBytes: 1 << 20})
	expect(t, e, `local s = '' for i = 1, 5000 do s = s .. 'x' local t = {s=s} pcall(error, t) end return #s`, ":5000")
	expect(t, e, `local s, t = ('x'):rep(1e5), {} for i = 1, 100 do t[i] = s s:upper() end return #t`, ":100")
}

func TestFewRunsHoldMuchMemoryAtOnce(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const large = `local s = ('x'):rep(2e6) return redis.call('wait')`
		e := script.NewEngine(script.Config{Timeout: never})
		holding, finish := make(chan bool), make(chan bool)
		var runs sync.WaitGroup
		for range 4 {
			runs.Go(func() { eval(t.Context(), e, large, func() error { holding <- true; <-finish; return nil }) })
			<-holding
		}
		expect(t, e, `return 1`, ":1")
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		eval(ctx, e, large, func() error { t.Error("a fifth run got its memory"); return nil })
		close(finish)
		runs.Wait()
		expect(t, e, `return #('x'):rep(2e6)`, ":2000000")
	})
}

func TestDepthAndSizeAreBounded(t *testing.T) {
	e := script.NewEngine(script.Config{Timeout: never})
	for _, c := range [][2]string{
		{`local function f() f() end f()`, "stack overflow"},
		{`local function f() assert(pcall(f)) end f()`, "stack overflow"},
		{`local function f(...) f(1, ...) end f()`, "stack overflow"},
		{`return setmetatable({}, {__index=function(t, k) return t[k] end}).x`, "stack overflow"},
		{`return cmsgpack.unpack(('\1'):rep(1e5))`, "stack overflow"},
		{`cmsgpack.unpack(('\145'):rep(1e6))`, "stack overflow"},
		{`cjson.decode_max_depth(1e9) cjson.decode(('['):rep(1e6))`, "too many nested"},
		{`string.find('', ('a?'):rep(1e6))`, "pattern too complex"},
		{`local t = {} t[1] = t return t`, "reached lua stack limit"},
		{"return " + strings.Repeat("(", 1e6), "tokens"},
		{"return " + strings.Repeat("{", 5000) + strings.Repeat("}", 5000), "too many syntax levels"},
		{"return 1" + strings.Repeat("+1", 5000), "too many syntax levels"},
		{"return 1" + strings.Repeat(" .. 1", 5000), "$5001"},
		{"return " + strings.Repeat("type(", 300) + strings.Repeat(")", 300), "register overflow"},
		{strings.Repeat("do ", 5000) + strings.Repeat("end ", 5000), "too many syntax levels"},
		{strings.Repeat("type(function() end) ", 1001), "functions"},
		{strings.Repeat(" ", script.MaxSourceBytes+1), "bytes"},
		{"\nreturn +", "ERR Error compiling script (new function): user_script:2: syntax error near '+'"},
	} {
		expect(t, e, c[0], c[1])
	}
}

func TestPcallCatchesNeitherAKillNorAFailedCall(t *testing.T) {
	const source = `while true do pcall(function() redis.pcall('x') while true do end end) end`
	e := script.NewEngine(script.Config{Timeout: never})
	ctx, cancel := context.WithCancelCause(t.Context())
	if got := eval(ctx, e, source, func() error { cancel(errors.New("outdated")); return nil }); got != "outdated" {
		t.Errorf("canceled: %q", got)
	}
	if got := eval(t.Context(), e, source, func() error { e.Kill(0); return nil }); got != script.ErrKilled.Error() {
		t.Errorf("killed: %q", got)
	}
	if got := eval(t.Context(), e, source, func() error { return errors.New("conflict") }); got != "conflict" {
		t.Errorf("after a failed call: %q", got)
	}
}

func TestARunLeavesNothingToTheNext(t *testing.T) {
	const source = `
		assert(#KEYS == 0 and cjson.encode(1/8) == '0.125')
		local random, seen = math.random() .. math.random(), {[KEYS]=true, [ARGV]=true}
		local function visit(v)
			if v == nil or seen[v] then return end
			seen[v] = true
			assert(not pcall(function() v.x = 1 end) and not pcall(rawset, v, 'x', 1) and not pcall(table.insert, v, 1))
			assert(not pcall(setmetatable, v, {}))
			visit(getmetatable(v))
			for _, inner in pairs(type(v) == 'table' and v or {}) do visit(inner) end
		end
		visit(_G)
		math.randomseed(1)
		assert(random ~= math.random() .. math.random())
		KEYS[1] = 1 cjson.encode_number_precision(1) math.randomseed(1)
		return 'unchanged'`
	e := script.NewEngine(script.Config{Timeout: never})
	var runs sync.WaitGroup
	for range 3 {
		runs.Go(func() {
			for range 3 {
				expect(t, e, source, "unchanged")
			}
		})
	}
	runs.Wait()
}

func TestServerIsAnotherNameForRedis(t *testing.T) {
	e := script.NewEngine(script.Config{Timeout: never})
	if got := eval(t.Context(), e, `return server.call('incr', 'a')`, func() error { return errors.New("called") }); got != "called" {
		t.Errorf("server.call gives %q", got)
	}
	expect(t, e, `return server == redis and server.SERVER_NAME`, "miruvor")
	expect(t, e, `local n = server.VALKEY_VERSION_NUM
		return tostring(server.VALKEY_VERSION == ('%d.%d.%d'):format(n / 65536, n / 256 % 256, n % 256))`, "true")
}

func TestLogLinesAreCut(t *testing.T) {
	var out bytes.Buffer
	e := script.NewEngine(script.Config{Timeout: never, Log: slog.New(slog.NewTextHandler(&out, nil))})
	expect(t, e, `redis.log(redis.LOG_WARNING, 'a', 1, ('x'):rep(1e5))`, "$-1")
	if want := fmt.Sprintf("text=%q\n", "a 1 "+strings.Repeat("x", 1020)); !strings.HasSuffix(out.String(), want) {
		t.Errorf("logged %.2000s", &out)
	}
}

func BenchmarkRateLimiter(b *testing.B) {
	compiled, err := script.Compile([]byte(`local n = redis.call('incr', KEYS[1])
		if n == 1 then redis.call('pexpire', KEYS[1], ARGV[1]) end return {n, tonumber(ARGV[1]) - n}`))
	if err != nil {
		b.Fatal(err)
	}
	e, one, reply := script.NewEngine(script.Config{}), []byte(":1\r\n"), []byte{}
	req := script.Request{
		Keys: [][]byte{[]byte("user:1")}, Args: [][]byte{[]byte("1000")}, Proto: 2,
		Call: func([][]byte, int) ([]byte, error) { return one, nil },
	}
	b.ReportAllocs()
	for b.Loop() {
		if reply, err = e.Run(b.Context(), compiled, req, reply[:0]); err != nil {
			b.Fatal(err)
		}
	}
}

func TestOnlyAWideRunGetsMoreTime(t *testing.T) {
	for wide, limit := range map[bool]time.Duration{true: 30 * time.Second, false: 5 * time.Second} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			endless, err := script.Compile([]byte(`while true do redis.call('ping') end`))
			if err != nil {
				t.Fatal(err)
			}
			slowCommand := func([][]byte, int) ([]byte, error) {
				time.Sleep(300 * time.Millisecond) // on the fake clock
				return []byte("+PONG\r\n"), nil
			}
			began := time.Now()
			_, err = script.NewEngine(script.Config{}).Run(t.Context(), endless, script.Request{Call: slowCommand, Wide: func() bool { return wide }}, nil)
			if took := time.Since(began); took.Truncate(time.Second) != limit || !strings.Contains(fmt.Sprint(err), fmt.Sprint("time limit of ", limit)) {
				t.Errorf("wide %v: %v after %v", wide, err, took)
			}
		})
	}
}

func TestTheCommandThatMakesARunWideMayOutlastTheUsualLimit(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		source, err := script.Compile([]byte(`redis.call('ping') for i = 1, 1e5 do end return 1`))
		if err != nil {
			t.Fatal(err)
		}
		wide := false
		largeRead := func([][]byte, int) ([]byte, error) {
			time.Sleep(8 * time.Second) // on the fake clock
			wide = true
			return []byte("+PONG\r\n"), nil
		}
		reply, err := script.NewEngine(script.Config{}).Run(t.Context(), source, script.Request{Call: largeRead, Wide: func() bool { return wide }}, nil)
		if string(reply) != ":1\r\n" {
			t.Errorf("got %q, %v", reply, err)
		}
	})
}
