package resp_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// refusalsAfter sends a pipeline to a new server, and describes the refusals that it has counted.
func refusalsAfter(t *testing.T, pipeline string, change func(*resp.Config)) (counted []string, lastReply string) {
	s, addr := resptest.Serve(t, resptest.NewStore(), change)
	c := redistest.Dial(t, addr)
	most := strings.Repeat("v", commands.MaxValueBytes)
	expand := strings.NewReplacer("MOST", most, "LONG", most[:commands.MaxKeyBytes+1], "~", " ")
	var encoded strings.Builder
	for command := range strings.SplitSeq(pipeline, "; ") {
		args := strings.Fields(command)
		for i := range args {
			args[i] = expand.Replace(args[i])
		}
		encoded.WriteString(redistest.Encode(args...))
	}
	c.Send(encoded.String())
	for range strings.Count(pipeline, "; ") + 1 {
		lastReply = c.Answer()
	}
	for _, r := range s.LimitRefusals() {
		counted = append(counted, fmt.Sprintf("%s: %d %s: %s", r.Namespace, r.Count, r.Command, r.Limit))
	}
	slices.Sort(counted)
	return counted, lastReply
}

func TestARefusalAtEachLimitIsCountedOnce(t *testing.T) {
	unseen := redislimit.All()
	for _, c := range []struct {
		want, pipeline string
		change         func(*resp.Config)
	}{
		{"set: key", "set LONG v", nil},
		{"(other): value", "set k " + strings.Repeat("MOST", 16) + "+", nil},
		{"rpush: value", "rpush l MOST+", nil},
		{"append: value", "setbit k 4294967295 1; append k +", nil},
		{"get: value", "setbit k 600000000 1; get k", nil},
		{"zadd: member", "zadd z 1 MOST+", nil},
		{"rpush: request", "rpush l MOST MOST MOST", nil},
		{"(other): request", "rpush l MOST MOST MOST MOST +", nil},
		{"hrandfield: reply", "hset h f MOST; hrandfield h -20 withvalues", nil},
		{"lcs: work", "setrange k 100000 x; lcs k k", nil},
		{"eval: commit", "eval for~i=1,20~do~redis.call('set',i,ARGV[1])end 0 MOST", nil},
		{"eval: time", "eval while(1)do~end 0", func(c *resp.Config) { c.RunTime = time.Millisecond }},
		{"eval: memory", "eval return(string.rep('x',2^30)) 0", nil},
		{"mget: memory", "mset a MOST; mset b MOST; mset c MOST; mset d MOST; mset e MOST; mget a b c d e", func(c *resp.Config) {
			c.MaxHeldBytes = wire.MaxCommandBytes
		}},
		{"eval: script", "eval MOST 0", nil},
		{"eval: script", "eval local~function~f()f()end~f() 0", nil},
		{"client|tracking: key", "client tracking on bcast prefix LONG", nil},
		{"set: level", "set k v", func(c *resp.Config) {
			c.Store = resptest.Intercept(resptest.NewStore(), func(*kvpb.Request) *kvpb.Response {
				return kvpb.ErrorResponse(redislimit.Level.Detail("the request needs a higher feature level"))
			})
		}},
		{"publish: member", "publish MOST m", nil},
		{"blmove: key", "rpush l 1; blmove l LONG left left 1", nil},
		{"command|info in a script: other", "eval local~n={}for~i=1,300~do~n[i]='get'end~redis.call('command','info',unpack(n)) 0", nil},
	} {
		t.Run(c.want, func(t *testing.T) {
			if got, reply := refusalsAfter(t, c.pipeline, c.change); !slices.Equal(got, []string{": 1 " + c.want}) {
				t.Errorf("counted %q after %.300q", got, reply)
			}
		})
		unseen = slices.DeleteFunc(unseen, func(l redislimit.Limit) bool { return strings.HasSuffix(c.want, ": "+string(l)) })
	}
	if len(unseen) > 0 {
		t.Errorf("no case provokes %v", unseen)
	}
}

func TestRefusalsInScriptsAndTransactionsAreCountedInTheirNamespace(t *testing.T) {
	const call = "eval return(redis.call('set',ARGV[1],1)) 0 LONG"
	for pipeline, want := range map[string]string{
		call:                                    "1 set in a script: key",
		"set a 1; " + call + "; get a; " + call: "2 set in a script: key",
		"eval redis.pcall('set',ARGV[1],1)redis.call('ping') 0 LONG":   "1 set in a script: key",
		"eval redis.call('set',1,1)redis.call('set',ARGV[1],1) 0 LONG": "1 set in a script: key",
		"setbit k 600000000 1; eval redis.call('get','k') 0":           "1 get in a script: value",
		"multi; set a 1; " + call + "; exec":                           "1 set in a script: key",
		"multi; set a 1; set LONG 1; exec":                             "1 exec: key",
		"multi; set LONG 1; exec":                                      "1 exec: key",
		"rpush l MOST MOST MOST MOST +":                                "1 (other): request",
	} {
		if got, reply := refusalsAfter(t, pipeline, resptest.InShop); !slices.Equal(got, []string{"shop: " + want}) {
			t.Errorf("%s: counted %q after %.300q", pipeline, got, reply)
		}
	}
}

// L15: the words of a store's refusal do not decide.
func TestARefusalOfAStoreIsCountedAtTheLimitThatItNames(t *testing.T) {
	for limit, d := range map[string]*kvpb.ErrorDetail{
		"memory": redislimit.Memory.Detail("the value has 1 bytes"), "other": redislimit.Limit("later").Detail("new words"),
	} {
		store := resptest.Intercept(resptest.NewStore(), func(*kvpb.Request) *kvpb.Response { return kvpb.ErrorResponse(d) })
		s, addr := resptest.Serve(t, store, nil)
		c := redistest.Dial(t, addr)
		for _, command := range [][]string{{"zadd", "z", "1", "m"}, {"set", "k", "v"}, {"eval", "return redis.call('get', 'k')", "0"}} {
			c.Do(command...)
		}
		got := s.LimitRefusals()
		if len(got) != 3 || slices.ContainsFunc(got, func(r *pdpb.LimitRefusals) bool { return r.Limit != limit || r.Count != 1 }) {
			t.Errorf("%s: counted %v", limit, got)
		}
	}
}

func TestErrorsThatRedisHasTooAreNoRefusalsAtALimit(t *testing.T) {
	s, addr := resptest.Serve(t, resptest.NewStore(), nil)
	c := redistest.Dial(t, addr)
	resptest.Exchange(t, c, "set k v; incr k; lpop k; setbit k -1 1; get", "+OK -ERR -WRONGTYPE -ERR -ERR")
	c.Do("the value has more than 1 bytes, the maximum")
	c.Do("eval", "return redis.error_reply('ERR more than 5 requests: the limit is exceeded')", "0")
	if got := s.LimitRefusals(); len(got) > 0 {
		t.Errorf("counted %v", got)
	}
}

func TestAScriptsOwnErrorIsNoRefusal(t *testing.T) {
	const text = "the~value~has~more~than~10~bytes"
	for _, own := range []string{
		"eval return(redis.error_reply('ERR~" + text + "')) 0",
		"eval redis.call('set',1,1)error('" + text + "',0) 0",
		"eval error('stack~overflow') 0",
		"multi; eval return{err='ERR~" + text + "'} 0; exec",
	} {
		if got, _ := refusalsAfter(t, own+"; set LONG v", nil); !slices.Equal(got, []string{": 1 set: key"}) {
			t.Errorf("%s: counted %q", own, got)
		}
	}
}
