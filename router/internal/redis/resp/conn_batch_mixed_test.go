package resp_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
)

const evalIncr = "eval " + resptest.Increment + " 1 "

// waitingCommands lists, by reason, the commands that wait for the earlier ones of their pipeline.
var waitingCommands = map[string]string{
	"it may block":                        "blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin",
	"it works on all keys of a database":  "dbsize flushall flushdb keys randomkey scan",
	"it changes or ends the session":      "auth hello quit reset client|reply",
	"it is ordered with pushes":           "monitor subscribe psubscribe ssubscribe unsubscribe punsubscribe sunsubscribe client|tracking client|trackinginfo",
	"later calls use and fill that cache": "script|exists script|flush script|load",
	"it administers the server": `client|kill client|unblock config|set latency|reset script|kill function|kill
		acl|deluser acl|genpass acl|getuser acl|help acl|list acl|save acl|setuser acl|users acl|whoami`,
}

// usualForms replaces shortest forms that would fail, or that leave out the usual way to run. A short test
// has these commands, and a sample of the others.
var usualForms = map[string]string{
	"eval":    evalIncr + "KEY",
	"eval_ro": "eval_ro return(1) 0",
	"multi":   "multi; incr KEY; publish news 1; ping; exec",
	"exec":    "multi; select 2; set KEY 1; select 0; exec; select 0",
	"get":     "get KEY",
	"select":  "select 1; select 0",
	"publish": "publish news 1",
	"xadd":    "xadd KEY * f 1",
	"xread":   "xread streams KEY 0", "xreadgroup": "xreadgroup group g c streams KEY 0",
	"command": "command count", "command|docs": "command docs get", "command|info": "command info get",
}

// delayedServer runs under virtual time. Its store takes one tick for each request, so that the time of a pipeline
// is the number of its consecutive round trips.
type delayedServer struct {
	*resp.Server

	t *testing.T
}

const tick = time.Microsecond

func newDelayedServer(t *testing.T, change func(*resp.Config)) delayedServer {
	store := resptest.NewStore()
	store.Hold = func(_ *kvpb.Request, carryOut func()) bool {
		time.AfterFunc(tick, carryOut)
		return true
	}
	config := resp.Config{Store: store}
	change(&config)
	s, err := resp.New(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { time.Sleep(time.Minute) }) // the runner's idle goroutines end
	return delayedServer{s, t}
}

// roundTrips sends commands 12 times in one pipeline, with a counter for #.
func (s delayedServer) roundTrips(commands string) int {
	var pipeline strings.Builder
	for i := range 12 {
		pipeline.WriteString(resptest.Commands(strings.ReplaceAll(commands, "#", strconv.Itoa(i))))
	}
	c := &scripted{says: strings.NewReader(pipeline.String()), closed: make(chan struct{})}
	l := once{make(chan net.Conn, 1)}
	l.conns <- c
	close(l.conns)
	began := time.Now()
	if err := s.Serve(s.t.Context(), l); err != nil {
		s.t.Fatal(err)
	}
	<-c.closed
	return int(time.Since(began) / tick)
}

func inRoot(c *resp.Config) { c.Guard = resptest.GuardWithNamespaces() }

func TestNoPairOfCommandsTakesThreeTimesItsRoundTrips(t *testing.T) {
	var excepted []string
	for _, names := range waitingCommands {
		excepted = append(excepted, strings.Fields(names)...)
	}
	for i, name := range slices.Sorted(slices.Values(resp.CommandNames())) {
		form, waits := resp.ShortestForm(name)
		if slices.Contains(excepted, name) {
			if !waits {
				t.Errorf("remove %s from waitingCommands", name)
			}
			continue
		}
		if testing.Short() && i%8 != 0 && usualForms[name] == "" && !waits {
			continue
		}
		form = strings.ReplaceAll(cmp.Or(usualForms[name], form), " KEY", " a#")
		checkPairs(t, resptest.InShop, form, "set b# 1", evalIncr+"c#")
		// Outside an ordered pipeline, a read and a write of one key cannot share a request. So SET has other keys.
		checkPairs(t, inRoot, form, "set b# 1", evalIncr+"{a#}c")
	}
}

func checkPairs(t *testing.T, change func(*resp.Config), form string, partners ...string) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newDelayedServer(t, change)
		own := s.roundTrips(form)
		for _, partner := range partners {
			apart := own + s.roundTrips(partner)
			mixed := s.roundTrips(form + "; " + partner)
			// The scheduler decides how many jobs join the first round, so the best attempt counts.
			for attempt := 0; attempt < 20 && mixed > 3*apart; attempt++ {
				mixed = s.roundTrips(form + "; " + partner)
			}
			if mixed > 3*apart {
				t.Errorf("%s; %s: %d round trips, and %d in pipelines of their own", form, partner, mixed, apart)
			}
		}
		if s.Charged() != 0 {
			t.Errorf("%s: %d bytes remain charged", form, s.Charged())
		}
	})
}

func TestAMixedPipelineEqualsItsCommandsOneAtATime(t *testing.T) {
	forms := []string{
		evalIncr + "@", evalIncr + "@", "eval return(redis.call('get','@')) 0", "eval error('no') 1 @", "rename @ @", "move @ 1",
		"get @", "set @ 1", "set @ 2 nx get", "incr @", "append @ 1", "setrange @ 5000 x", "getdel @", "del @ @", "type @",
		"mget @ @", "mset @ 3 @ 4", "msetnx @ 5", "rpush @ x", "lpop @", "lrange @ 0 -1", "expire @ 1000", "persist @",
		"select 0", "select 1", "select 16", "ping", "publish news 1", "nothing", "unwatch",
		"multi; incr @; publish news 1; get @; exec", "multi; select 1; incr @; exec", "multi; select 1; incr @; select 0; exec",
		"watch @; set @ 6; multi; select 1; incr @; exec",
	}
	for seed, change := range []func(*resp.Config){resptest.InShop, inRoot} {
		r := rand.New(rand.NewPCG(uint64(seed), 0))
		var commands []string
		for range 1500 {
			form := forms[r.IntN(len(forms))]
			for strings.Contains(form, "@") {
				form = strings.Replace(form, "@", fmt.Sprint("k", r.IntN(4)), 1)
			}
			commands = append(commands, strings.Split(form, "; ")...)
		}
		mixed, single := resptest.Dial(t, resptest.NewStore(), change), resptest.Dial(t, resptest.NewStore(), change)
		for pipeline := range slices.Chunk(commands, 100) {
			mixed.Send(resptest.Pipeline(pipeline...))
			for i, command := range pipeline {
				if got, want := mixed.Answer(), resptest.Run(single, command); got != want {
					t.Fatalf("%q: %.100q, want %.100q", pipeline[:i+1], got, want)
				}
			}
		}
	}
}

// writesKey reports whether a request is the write or commit of a key with this ending.
func writesKey(r *kvpb.Request, suffix string) bool {
	return r.GetGet() == nil && slices.ContainsFunc(resptest.KeysOfRequest(r), func(key []byte) bool { return strings.HasSuffix(string(key), suffix) })
}

func TestAMessageFollowsTheCommitBeforeItOnce(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, pipeline := range []string{
			"set held 1; publish news 1; set b 1",
			evalIncr + "a; set held 1; publish news 1; " + evalIncr + "a; get a",
		} {
			var attempts atomic.Int64
			resume := make(chan struct{})
			_, addr := resptest.Serve(t, resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
				if !writesKey(r, "held") {
					return nil
				}
				switch attempts.Add(1) {
				case 1:
					return resptest.Refuse(kvpb.Reason_REASON_TOO_LARGE, "")
				case 2:
					<-resume
				}
				return nil
			}), resptest.InShop)
			c, subscriber := redistest.Dial(t, addr), resptest.SubscribeTo(t, addr, "news")
			c.Send(resptest.Commands(pipeline))
			waittest.Until(t, "the write is sent again", func() bool { return attempts.Load() >= 2 })
			early := subscriber.Do("ping")
			close(resume)
			for range strings.SplitSeq(pipeline, "; ") {
				if got := c.Answer(); got[0] == '-' {
					t.Errorf("%s: %q", pipeline, got)
				}
			}
			if strings.Contains(early, "news") || !strings.Contains(subscriber.Answer(), "news") || strings.Contains(subscriber.Do("ping"), "news") {
				t.Errorf("%s: the message is early, missing or repeated", pipeline)
			}
		}
	})
}

// The SETRANGE is too long for a chain, so that it cannot share the commit of the failing write.
func TestAFailedCommitOfAChainKeepsTheOrder(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const pipeline = evalIncr + "a; set bad 1; publish news 1; setrange long 5000 x; multi; publish news 2; exec; " + evalIncr + "a; get a"
		for reason, want := range map[kvpb.Reason]string{
			kvpb.Reason_REASON_TOO_LARGE:       ":1 -ERR :0 :5001 +OK +QUEUED *1 :0 :2 2",
			kvpb.Reason_REASON_DEADLINE_PASSED: ":1 -UNKNOWN -TRYAGAIN -TRYAGAIN +OK +QUEUED -TRYAGAIN -TRYAGAIN -TRYAGAIN",
		} {
			resptest.Exchange(t, resptest.Dial(t, resptest.Intercept(resptest.NewStore(), func(r *kvpb.Request) *kvpb.Response {
				if writesKey(r, "bad") {
					return resptest.Refuse(reason, "")
				}
				return nil
			}), resptest.InShop), pipeline, want)
		}
	})
}

func TestEarlierCommandsDoNotSeeASelect(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), resptest.InShop)
	c.Send(resptest.Commands("client info; select 3; client info; select 4"))
	for _, want := range []string{" db=0 ", "OK", " db=3 ", "OK"} {
		if got := c.Answer(); !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}
