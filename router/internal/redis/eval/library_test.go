package eval_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/functionkey"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/rdb"
)

// libraryOf returns a library with one function of the same name.
func libraryOf(name, body string) string {
	return fmt.Sprintf("#!lua name=%s\nredis.register_function('%[1]s', function(keys, args) %s end)", name, body)
}

// routerFor starts a router, and returns a function that connects a user of the policy to it.
func routerFor(t *testing.T, store resp.Store, policy *pdpb.AccessPolicy) func(user string) *redistest.Conn {
	_, addr := resptest.Serve(t, store, func(c *resp.Config) {
		c.Guard = guard.Open()
		c.Guard.Enforce(policy)
	})
	return func(user string) *redistest.Conn {
		c := redistest.Dial(t, addr)
		resptest.Exchange(t, c, "auth "+user+" pw", "+OK")
		return c
	}
}

func replies(t *testing.T, c *redistest.Conn, want string, args ...string) {
	t.Helper()
	if got := c.Do(args...); !strings.Contains(got, want) {
		t.Fatalf("%.100q: %.300q, want %q", args, got, want)
	}
}

func TestNoRouterCallsAReplacedLibrary(t *testing.T) {
	for _, user := range []string{"root", "shop", "wiki"} {
		store, policy := resptest.NewStore(), resptest.NamespacePolicy(true)
		writer, caller := routerFor(t, store, policy)(user), routerFor(t, store, policy)(user)
		resptest.Exchange(t, caller, "fcall f 0", "-ERR")
		for version := range 3 {
			replies(t, writer, "f", "function", "load", "replace", libraryOf("f", fmt.Sprint("return ", version)))
			resptest.Exchange(t, caller, "fcall f 1 k; select 3; fcall F 0", fmt.Sprintf(":%d +OK :%[1]d", version))
		}
		resptest.Exchange(t, writer, "fcall f 0; function delete f; fcall f 0", ":2 +OK -ERR")
		resptest.Exchange(t, caller, "fcall f 0", "-ERR")
		if keys := store.Keys(); len(keys) > 0 {
			t.Errorf("%q is left", keys)
		}
	}
}

func TestAPipelineOfCallsReadsTheVersionOfTheLibrariesOnce(t *testing.T) {
	var reads atomic.Int64
	c := routerFor(t, resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
		if functionkey.Is(r.GetGet().GetKey()) && r.GetGet().GetOmitValue() {
			reads.Add(1)
		}
		return nil
	}), resptest.NamespacePolicy(true))("wiki")
	c.Do("function", "load", libraryOf("f", "return redis.call('incr', keys[1])"))
	resptest.Exchange(t, c, "fcall f 1 {t}a", ":1")
	resptest.Exchange(t, c, "fcall f 1 {t}a; fcall f 1 {t}b; fcall f 1 {t}a; fcall f 1 {t}c", ":2 :1 :3 :1")
	if reads.Load() != 1 {
		t.Errorf("%d reads", reads.Load())
	}
}

func TestLibrariesAreNoKeysAndBelongToTheirNamespace(t *testing.T) {
	dial := routerFor(t, resptest.NewStore(), resptest.NamespacePolicy(true))
	for _, user := range []string{"root", "shop", "wiki"} {
		c := dial(user)
		resptest.Exchange(t, c, "function list", "*0")
		c.Do("function", "load", libraryOf("f", "return 1"))
		resptest.Exchange(t, c, "keys *; dbsize; randomkey; del __functions__ __db:__functions__", "*0 :0 $-1 :0")
		resptest.Exchange(t, c, "set a 1; flushall; flushdb; eval redis.call('flushall') 0; exists a; fcall f 0", "+OK +OK +OK $-1 :0 :1")
	}
}

func TestATransactionSeesItsOwnLibrariesAndCommitsThemWhole(t *testing.T) {
	c := routerFor(t, resptest.NewStore(), resptest.NamespacePolicy(true))("wiki")
	c.Do("function", "load", libraryOf("f", "return 1"))
	replace := func(after string) string {
		resptest.Exchange(t, c, "multi; fcall f 0", "+OK +QUEUED")
		c.Do("function", "load", "replace", libraryOf("f", "return redis.call('incrby', 'n', 2)"))
		return resptest.Brief(resptest.Run(c, "fcall f 0; "+after+"; exec"))
	}
	if got := replace("set " + strings.Repeat("k", 1<<16) + " v"); got != "-EXECABORT" {
		t.Fatal(got)
	}
	if got := replace("fcall none 0"); got != "*4 :1 f :2 -ERR" {
		t.Fatal(got)
	}
	resptest.Exchange(t, c, "multi; function flush; function list; fcall f 0; exec; fcall f 0", "+OK +QUEUED +QUEUED +QUEUED *3 +OK *0 -ERR -ERR")
}

func TestChangingLibrariesNeedsTheRightToWriteEveryKey(t *testing.T) {
	dial := routerFor(t, resptest.NewStore(), resptest.NamespacePolicy(true))
	clerk, source := dial("clerk"), libraryOf("f", "return redis.call('incr', args[1])")
	resptest.Exchange(t, clerk, "function flush", "+OK")
	replies(t, clerk, "-NOPERM", "function", "load", source)
	dial("shop").Do("function", "load", source)
	resptest.Exchange(t, clerk, "function flush; function delete f; function kill; fcall f 0 other; fcall f 0 own:n", "-NOPERM -NOPERM -NOPERM -NOPERM :1")
	resptest.Exchange(t, clerk, "multi; incr own:n; function flush; exec; get own:n", "+OK +QUEUED +QUEUED -EXECABORT 1")
}

func TestLibrariesAtAQuotaCanBeDeletedButNotLoaded(t *testing.T) {
	g, policy := resptest.CountingGuard(t), resptest.NamespacePolicy(false)
	g.Enforce(policy)
	c := resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) { c.Guard = g })
	c.Do("function", "load", libraryOf("plain", "return 1"))
	c.Do("function", "load", "#!lua name=l\n"+
		"redis.register_function{function_name='exempt', flags={'allow-oom'}, callback=function() return redis.call('incr', 'n') end}")
	policy = resptest.NamespacePolicy(false)
	policy.Quota = &pdpb.Quota{Keys: 8}
	g.Enforce(policy)
	waittest.Until(t, "the data is counted", func() bool { return g.QuotaUsage()[""].Keys > 0 })
	replies(t, c, "-OOM", "function", "load", libraryOf("more", ""))
	resptest.Exchange(t, c, "fcall plain 0; fcall exempt 0; function delete plain; function flush", "-OOM :1 +OK +OK")
}

func TestAFunctionKeepsNothingBetweenCalls(t *testing.T) {
	c := routerFor(t, resptest.NewStore(), resptest.NamespacePolicy(true))("shop")
	c.Do("function", "load", "#!lua name=l\nlocal n = 0 redis.register_function('f', function() n = n + 1 return n end)")
	resptest.Exchange(t, c, "fcall f 0; fcall f 0; eval return(KEYS[1]) 1 k", ":1 :1 k")
}

func TestLibrariesAreBounded(t *testing.T) {
	c := routerFor(t, resptest.NewStore(), resptest.NamespacePolicy(true))("shop")
	replies(t, c, "FUNCTION LOAD timeout", "function", "load", "#!lua name=l\nwhile true do end")
	replies(t, c, "too many functions", "function", "load", "#!lua name=l\nfor i = 1, 9999 do redis.register_function('f' .. i, function() end) end")
	for i := range 128 {
		replies(t, c, "$", "function", "load", libraryOf(fmt.Sprint("f", i), ""))
	}
	replies(t, c, "at most 128 libraries", "function", "load", libraryOf("more", ""))
	c.Do("function", "flush")
	for i, want := range []string{"$", "$", "$", "$", "at most 128 libraries"} {
		replies(t, c, want, "function", "load", libraryOf(fmt.Sprint("f", i), "")+"--"+strings.Repeat("x", 1e6))
	}
}

func TestAnImportedLibraryThatDoesNotLoadSparesTheOthers(t *testing.T) {
	store := resptest.NewStore()
	put := func(value []byte) {
		store.Data.Do(&kvpb.Request{Call: &kvpb.Request_Put{Put: &kvpb.PutRequest{Key: functionkey.Of(keyspace.Namespace{}), Value: value}}})
	}
	c := routerFor(t, store, resptest.NamespacePolicy(true))("root")
	put(rdb.EncodeLibraries([][]byte{[]byte(libraryOf("bad", "goto")), []byte(libraryOf("good", "return 1"))}))
	replies(t, c, "the library 'bad' does not load", "fcall", "bad", "0")
	resptest.Exchange(t, c, "fcall good 0; function delete bad; fcall good 0", ":1 +OK :1")
	put([]byte("other data"))
	replies(t, c, "holds something else", "function", "load", libraryOf("good", "return 2"))
	replies(t, c, "holds something else", "fcall", "good", "0")
	resptest.Exchange(t, c, "function flush; function list", "+OK *0")
}

func TestOnlyFunctionKillStopsAFunction(t *testing.T) {
	dial := routerFor(t, resptest.NewStore(), resptest.NamespacePolicy(true))
	caller, watcher, root := dial("shop"), dial("shop"), dial("root")
	caller.Do("function", "load", libraryOf("f", "while true do end"))
	caller.Send(resptest.Commands("fcall f 1 k secret"))
	waittest.Until(t, "the function runs", func() bool { return strings.Contains(watcher.Do("function", "stats"), "secret") })
	if got := dial("clerk").Do("function", "stats"); strings.Contains(got, "secret") {
		t.Errorf("another user sees %q", got)
	}
	waittest.Until(t, "the function is killed", func() bool {
		resptest.Exchange(t, root, "script kill", "-NOTBUSY")
		return root.Do("function", "kill") == "+OK\r\n"
	})
	if got := caller.Answer(); !strings.Contains(got, "FUNCTION KILL") {
		t.Fatal(got)
	}
}

func TestFunctionsReplyAsInRedis(t *testing.T) {
	ours, theirs := routerFor(t, resptest.NewStore(), resptest.NamespacePolicy(true))("shop"), redistest.Dial(t, redistest.Redis(t))
	both := func(args ...string) {
		t.Helper()
		if got, want := ours.Do(args...), theirs.Do(args...); got != want {
			t.Errorf("%q:\n%q, want\n%q", args, got, want)
		}
	}
	const register = "#!lua name=l\nredis.register_function"
	for _, source := range []string{
		"", "#!lua name=l", "#!lua\n", "#!js name=l\n", "#!lua name=l x\n", "#!lua name=a-b\n", "#!lua name=l\nreturn 1",
		register + "{function_name='f', description='d', flags={'allow-oom', 'no-writes'}, " +
			"callback=function(k, a) return {k, a, redis.pcall('del', 'k')} end}",
		libraryOf("l", ""), libraryOf("f", ""), libraryOf("g", "return redis.call('incr', keys[1], 1)"), libraryOf("h", "return KEYS"),
		libraryOf("i", "redis.register_function()"),
	} {
		both("function", "load", source)
	}
	for command := range strings.SplitSeq("fcall f 1 k a; fcall_ro F 0; fcall_ro g 0; fcall none 0; fcall f x; fcall f 2 k; fcall f -1; fcall h 0; "+
		"fcall i 0; function list libraryname L* withcode; function list x; function stats; "+
		"function delete x; function flush x; function restore x; function kill x", "; ") {
		both(strings.Fields(command)...)
	}
	payload := func(c *redistest.Conn) string {
		_, bulk, _ := strings.Cut(c.Do("function", "dump"), "\r\n")
		return strings.TrimSuffix(bulk, "\r\n")
	}
	for _, dump := range []string{payload(ours), payload(theirs)} {
		for _, policy := range []string{"replace", "flush", "other"} {
			both("function", "restore", dump, policy)
			both("fcall", "f", "0")
		}
	}
}
