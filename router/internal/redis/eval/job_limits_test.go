package eval_test

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// limitCase is a command, or some Lua, that a limit refuses.
type limitCase struct {
	name, command, lua string
	want               string // a part of the error
	// scene returns a client of a server that has queuedJob. The default has no further data.
	scene func(*testing.T) *redistest.Conn
}

const (
	queuedJob = "rpush q job; set s 1"
	popJob    = "redis.call('lpop','q') "
	// longBitmap is too long to be read whole.
	longBitmap = "; setbit b 600000000 1"
)

func withData(data string, change func(*resp.Config)) func(*testing.T) *redistest.Conn {
	return func(t *testing.T) *redistest.Conn {
		c := resptest.Dial(t, resptest.NewStore(), change)
		resptest.Run(c, queuedJob+data)
		return c
	}
}

func atQuota(q *pdpb.Quota) func(*testing.T) *redistest.Conn {
	return func(t *testing.T) *redistest.Conn {
		g := resptest.CountingGuard(t)
		c := resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) { c.Guard = g })
		resptest.Run(c, queuedJob)
		resptest.Limit(t, g, q)
		return c
	}
}

// afterRequest gives the shard a request that no Redis client can send.
func afterRequest(r *kvpb.Request) func(*testing.T) *redistest.Conn {
	return func(t *testing.T) *redistest.Conn {
		m := resptest.NewStore()
		c := resptest.Dial(t, m, nil)
		resptest.Run(c, queuedJob)
		if d := m.Data.Do(r).GetError(); d != nil {
			t.Fatal(d)
		}
		return c
	}
}

// withLockedKeys makes each transaction fall back to a job.
func withLockedKeys(t *testing.T) *redistest.Conn {
	m := resptest.NewStore()
	c := resptest.Dial(t, m, nil)
	resptest.Run(c, queuedJob+longBitmap)
	m.Locked.Store(true)
	return c
}

func firstOfBitmap() []byte {
	piece := collection.Piece{Type: collection.Bitmap, Elements: []collection.Element{collection.Patch{At: collection.MaxBitmap}.Element()}}
	return collection.AppendOp(nil, new(collection.LoadOp(collection.AppendPiece(nil, &piece))))
}

// onLowDisk refuses what a store would, and so accepts the pop alone.
func onLowDisk(t *testing.T) *redistest.Conn {
	var low atomic.Bool
	c := resptest.Dial(t, resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
		if low.Load() && len(slices.Collect(request.GrowingWrites(r))) > 0 {
			return resptest.Refuse(kvpb.Reason_REASON_QUOTA_EXCEEDED, "the disk is low")
		}
		return nil
	}), nil)
	resptest.Run(c, queuedJob)
	low.Store(true)
	return c
}

func TestADeletingScriptPassesALowDiskAmongRefusedOnes(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := onLowDisk(t)
		set := redistest.Encode("eval", "return redis.call('set',KEYS[1],1)", "1", "{q}n")
		c.Send(set + set + redistest.Encode("eval", "return redis.call('del',KEYS[1])", "1", "q") + set)
		for i, want := range []string{"-OOM", "-OOM", ":1", "-OOM"} {
			if got := c.Answer(); !strings.HasPrefix(got, want) {
				t.Errorf("script %d: got %q, want %s", i, got, want)
			}
		}
	})
}

func limitCases() []limitCase {
	value, longName := strings.Repeat("v", commands.MaxValueBytes), strings.Repeat("n", 64<<10)
	largeString := "; set large " + value
	neverWide := withData("", func(c *resp.Config) { c.WideAfterKeys = optimistic.MaxWideKeys })
	littleMemory := func(c *resp.Config) { c.MaxHeldBytes = wire.MaxCommandBytes }
	onlyDatabase0 := withData("", func(c *resp.Config) {
		c.Guard = resptest.GuardWithQuota(nil)
		c.Guard.SetBlockingKey([]byte("__db:"))
	})
	largeList := withData("; rpush l "+value+"; rpush l "+value, nil)
	readOnly := &kvpb.SetModeRequest{Mode: &kvpb.Mode{Kind: kvpb.ModeKind_MODE_KIND_READ_ONLY, Epoch: 1}}
	load := collection.LoadOp(collection.AppendPiece(nil, &collection.Piece{Type: collection.List, Elements: []collection.Element{{[]byte("a")}}}))
	loadList := write.OpWrite([]byte("l"), collection.AppendOp(nil, &load), 0)
	return []limitCase{
		{name: "twice the quota of keys", command: "zadd z 1 job", want: "5 keys", scene: atQuota(&pdpb.Quota{Keys: 5})},
		{name: "twice the quota of storage", command: "zadd z 1 job", want: "50 stored bytes", scene: atQuota(&pdpb.Quota{StorageBytes: 50})},
		{name: "quota within a command", command: "copy s n", want: "5 keys", scene: atQuota(&pdpb.Quota{Keys: 5})},
		{name: "write above the quota", command: "set n " + longName, want: "this write alone", scene: atQuota(&pdpb.Quota{StorageBytes: 1000})},
		{name: "low disk", command: "set n 1", want: "disk is low", scene: onLowDisk},
		{name: "read-only mode", command: "set n 1", want: "READONLY", scene: afterRequest(&kvpb.Request{Call: &kvpb.Request_SetMode{SetMode: readOnly}})},
		{name: "key being restored", command: "lrange l 0 -1", want: "being restored", scene: afterRequest(loadList)},
		{name: "flush disabled", command: "flushdb", want: "disabled", scene: withData("", func(c *resp.Config) { c.AllowFlush = false })},
		{name: "database of SELECT", command: "select 1", want: "only database 0", scene: onlyDatabase0},
		{name: "database of MOVE", command: "move s 1", want: "only database 0", scene: onlyDatabase0},
		{name: "evicted cursor", command: "scan 77", want: "unknown cursor"},

		{name: "key of a string", command: "set " + longName + " 1", want: "the key has more"},
		{name: "key of a collection", command: "rpush " + longName + " 1", want: "the key has more"},
		{name: "key of a copy", command: "copy s " + longName, want: "the key has more"},
		{name: "key of a result", command: "bitop not " + longName + " s", want: "the key has more"},
		{name: "value", command: "rpush n v" + value, want: "split it"},
		{name: "long string beside another hash", command: "set n " + value + value, want: "one {tag}"},
		{name: "appended value", command: "append b v", want: "exceed", scene: withData("; setbit b 4294967295 1", nil)},
		{name: "value of a bitmap", command: "get b", want: "in parts", scene: withData(longBitmap, nil)},
		{name: "value of a bitmap in a queue", command: "get b", want: "in parts", scene: withLockedKeys},
		{name: "range of a bitmap", command: "getrange b 0 -1", want: "in parts", scene: withData(longBitmap, nil)},
		{name: "bitmap being restored", command: "setbit b 1 1", want: "being restored", scene: afterRequest(write.OpWrite([]byte("b"), firstOfBitmap(), 0))},
		{name: "element being restored", command: "lindex l 0", want: "being restored", scene: afterRequest(loadList)},
		{name: "member", command: "zadd z 1 n" + value, want: "use a shorter one"},
		{name: "reply of a pop", command: "lpop l 2", want: "more than", scene: largeList},
		{name: "channel", command: "publish " + longName + " m", want: "the channel"},
		{name: "message", command: "publish c v" + value, want: "the message"},
		{name: "names of commands", lua: "redis.call('command','info',string.byte(('x'):rep(300),1,300))", want: "name fewer"},
		{name: "keys", lua: "for i=1," + strconv.Itoa(optimistic.MaxKeys) + " do redis.call('set',i,1) end", want: "keys; nothing", scene: neverWide},
		{name: "commit", lua: "for i=1,3 do redis.call('set',i,('v'):rep(4e6)) end", want: "bytes for one shard"},

		{name: "memory of the router", command: "mget" + strings.Repeat(" large", 5), want: "nothing was written", scene: withData(largeString, littleMemory)},
		{name: "memory of Lua", lua: "string.rep('x',1e9)", want: "memory limit"},
		{name: "time", lua: "while true do end", want: "time limit", scene: withData("", func(c *resp.Config) { c.RunTime = 20 * time.Millisecond })},
		{name: "nested calls", lua: "local function f() return 1+f() end f()", want: "stack overflow"},
		{name: "nested pcalls", lua: "local function f() pcall(f) end f()", want: "stack overflow"},
	}
}

// forms returns the scripts and transactions that pop the job and meet the limit.
func (l *limitCase) forms() map[string][][]string {
	args, pop := strings.Fields(l.command), []string{"lpop", "q"}
	eval := func(source string) []string { return append([]string{"eval", source, "0"}, args...) }
	multi := func(first, second []string) [][]string { return [][]string{{"multi"}, first, second, {"exec"}} }
	lua := cmp.Or(l.lua, "redis.call(unpack(ARGV))")
	caught := "pcall(function() " + lua + " end) "
	forms := map[string][][]string{
		"script":            {eval(popJob + lua)},
		"pcall":             {eval(popJob + caught)},
		"before the pop":    {eval("#!lua flags=allow-oom\n" + caught + popJob)},
		"shebang":           {eval("#!lua\n" + popJob + lua)},
		"script in a MULTI": multi(pop, eval(lua)),
	}
	if l.command != "" {
		forms["redis.pcall"] = [][]string{eval(popJob + "redis.pcall(unpack(ARGV))")}
		forms["last in a MULTI"] = multi(pop, args)
		forms["first in a MULTI"] = multi(args, pop)
	}
	return forms
}

// X31.
func TestNoLimitCutsAScriptOrATransactionInHalf(t *testing.T) {
	for _, test := range limitCases() {
		t.Run(test.name, func(t *testing.T) {
			if test.scene == nil {
				test.scene = withData("", nil)
			}
			c := test.scene(t)
			for name, form := range test.forms() {
				var replies []string
				for _, command := range form {
					replies = append(replies, c.Do(command...))
				}
				if c.Do("llen", "q") != ":1\r\n" {
					t.Fatalf("safety violation: %s: the job is lost after %.200q", name, replies)
				}
				if replies[len(replies)-1][0] != '-' || !strings.Contains(strings.Join(replies, ""), test.want) {
					t.Errorf("%s: %.200q, want an error with %q", name, replies, test.want)
				}
			}
		})
	}
}

func TestAtAQuotaAScriptRunsAsInRedisAboveMaxmemory(t *testing.T) {
	const add = "redis.call('zadd','z',1,'job') "
	for _, q := range []*pdpb.Quota{{Keys: 10}, {StorageBytes: 100}} {
		for _, test := range []struct{ source, reply, lengths string }{
			{popJob + add, "$-1", ":0 :1"},
			{popJob + "redis.call('copy','s','n') " + add, "$-1", ":0 :1"},
			{add + popJob, "-OOM", ":1 :0"},
			{"redis.call('llen','q') " + add, "-OOM", ":1 :0"},
			{"redis.pcall('copy','s','n') " + add, "-OOM", ":1 :0"},
			{"if redis.pcall('set','n',1).err then " + popJob + "end", "$-1", ":0 :0"},
			{"#!lua\n" + popJob, "-OOM", ":1 :0"},
			{"#!lua flags=no-writes\nreturn redis.call('llen','q')", ":1", ":1 :0"},
			{"#!lua flags=allow-oom\n" + add + popJob, "$-1", ":0 :1"},
		} {
			c := atQuota(q)(t)
			if got := resptest.Brief(c.Do("eval", test.source, "0")); got != test.reply {
				t.Errorf("%v, %q: %s, want %s", q, test.source, got, test.reply)
			}
			resptest.Exchange(t, c, "llen q; zcard z", test.lengths)
		}
	}
}

func TestAQuotaOfARateAdmitsAScriptOrATransactionWhole(t *testing.T) {
	for _, q := range []*pdpb.Quota{{RequestsPerSecond: 1}, {BytesPerSecond: 1}} {
		for _, form := range []string{"multi; incr a; incr b; exec", "eval redis.call('incr','a')redis.call('incr','b') 0"} {
			m := resptest.NewStore()
			c := resptest.Dial(t, m, func(c *resp.Config) { c.Guard = resptest.GuardWithQuota(q) })
			first, second := resptest.Run(c, form), resptest.Run(c, form)
			if first[0] == '-' || second[0] != '-' || m.Data.WritesOf("a") != 1 || m.Data.WritesOf("b") != 1 {
				t.Errorf("%v, %s: %q, then %q", q, form, first, second)
			}
		}
	}
}

func TestALimitDiscardsMessagesToo(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	c, subscriber := redistest.Dial(t, addr), redistest.Dial(t, addr)
	subscriber.Do("subscribe", "c")
	resptest.Exchange(t, c, "multi; set "+strings.Repeat("k", 5000)+" v; publish c lost; exec", "+OK +QUEUED +QUEUED -EXECABORT")
	resptest.Exchange(t, c, "set s 1"+longBitmap+"; multi; get b; publish c lost; exec", "+OK :0 +OK +QUEUED +QUEUED -EXECABORT")
	resptest.Exchange(t, c, "multi; getdel b; publish c lost; exec", "+OK +QUEUED +QUEUED -EXECABORT")
	resptest.Exchange(t, c, "eval redis.call('publish','c','lost')redis.pcall('set','',1) 0; publish c end", "-ERR :1")
	resptest.ExpectPushes(t, subscriber, "*3 message c end")
}

func TestAScriptThatIsTooLargeToCompileDiscardsItsTransaction(t *testing.T) {
	c := withData("", nil)(t)
	resptest.Exchange(t, c, "multi; lpop q; eval --"+strings.Repeat("x", 1<<20)+" 0; exec; llen q", "+OK +QUEUED +QUEUED -EXECABORT :1")
}

func TestAStringThatGrowsAfterItsLengthWasReadCutsNoTransaction(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		longest := collection.Op{Code: collection.SetBit, Ints: []int64{1<<32 - 1, 1}}
		for grows, want := range map[bool]string{true: "-EXECABORT :1", false: "*2 job :6 :0"} {
			m := resptest.NewStore()
			var changed atomic.Bool
			c := resptest.Dial(t, resptest.Intercept(m, func(r *kvpb.Request) *kvpb.Response {
				if resptest.TxnOf(r) == nil || changed.Swap(true) {
					return nil
				}
				m.Data.Put("s", "short")
				if grows {
					m.Do(write.OpWrite([]byte("s"), collection.AppendOp(nil, &longest), 0))
				}
				return nil
			}), nil)
			resptest.Run(c, queuedJob)
			resptest.Exchange(t, c, "multi; lpop q; append s v; exec; llen q", "+OK +QUEUED +QUEUED "+want)
		}
	})
}

func TestAnOrdinaryTransactionTakesOneRequest(t *testing.T) {
	m := resptest.NewStore()
	c := resptest.Dial(t, m, nil)
	resptest.Run(c, "set a 1; set b x; rpush l x")
	for _, commands := range []string{"get a; del a", "incr a; expire a 9", "setnx b 1; incr b; get l; getset a 2", "lpop l; getrange b 0 -1"} {
		before := m.Count()
		if got := resptest.Run(c, "multi; "+commands+"; exec"); got[0] != '*' || m.Count() != before+1 {
			t.Errorf("%s: %q after %d requests", commands, got, m.Count()-before)
		}
	}
}

func TestACommitThatExceedsALimitIsNotRetriedLikeAConflict(t *testing.T) {
	var commits atomic.Int64
	c := resptest.Dial(t, resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
		if len(r.GetTxn().GetElseOps()) == 0 {
			return nil
		}
		commits.Add(1)
		return kvpb.ErrorResponse(redislimit.Memory.Detail("planned"))
	}), nil)
	if got := c.Do("eval", "redis.call('incr','{t}a') redis.call('incr','{t}b')", "0"); !strings.Contains(got, "planned") || commits.Load() != 1 {
		t.Errorf("%q after %d commits", got, commits.Load())
	}
}

func TestOtherErrorsDiscardNothing(t *testing.T) {
	c := withData("; rpush q job", nil)(t)
	resptest.Exchange(t, c, "multi; lpop q; lrange s 0 -1; select 99; exec", "+OK +QUEUED +QUEUED +QUEUED *3 job -WRONGTYPE -ERR")
	resptest.Exchange(t, c, "eval redis.call('lpop','q')redis.call('lpop','s') 0; llen q", "-WRONGTYPE :0")
	// Without a write there is nothing to discard.
	resptest.Exchange(t, c, "setbit b 4000000000 1", ":0")
	resptest.Exchange(t, c, "multi; get b; get s; exec; eval redis.pcall('set','',1)return(7) 0", "+OK +QUEUED +QUEUED *2 -ERR 1 :7")
}
