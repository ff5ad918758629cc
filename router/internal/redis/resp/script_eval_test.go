package resp_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/routing/transact"
)

const increment = "return(redis.call('incr',KEYS[1]))"

func isCommit(r *kvpb.Request) bool { return txnOf(r) != nil }

// inOneRound sends each pipeline on its own connection, in order, while the queue of tag t is
// blocked. It returns the last reply to each, and the number of commits.
func inOneRound(t *testing.T, m *fakeStore, pipelines ...string) (last []string, commits int64) {
	t.Helper()
	blocked, open := make(chan struct{}), make(chan struct{})
	s, addr := serve(t, intercepted{m, func(r *kvpb.Request) *kvpb.Response {
		if string(r.GetGet().GetKey()) == "{t}gate" {
			close(blocked)
			<-open
		}
		return nil
	}}, func(c *resp.Config) { c.RetryTime = time.Minute })
	redistest.Dial(t, addr).Send(script("eval return(1) 1 {t}gate"))
	<-blocked
	var conns []*redistest.Conn
	for i, commands := range pipelines {
		conns = append(conns, redistest.Dial(t, addr))
		conns[i].Send(script(commands))
		waittest.Until(t, "the script is queued", func() bool { return s.Jobs() == i+2 })
	}
	close(open)
	for i, c := range conns {
		for range strings.Count(pipelines[i], "; ") {
			c.Answer()
		}
		last = append(last, strings.Fields(c.Answer())[0])
	}
	waittest.Until(t, "all memory is released", func() bool { return s.Held() == 0 })
	return last, s.Commits()
}

func TestScriptsThatWaitForOneKeyShareCommits(t *testing.T) {
	var calls, want []string
	for i := range 32 {
		calls, want = append(calls, "eval "+increment+" 1 {t}a"), append(want, fmt.Sprint(":", i+1))
	}
	if got, commits := inOneRound(t, newFakeStore(), calls...); fmt.Sprint(got) != fmt.Sprint(want) || commits > 16 {
		t.Errorf("%v in %d commits", got, commits)
	}
}

// The cluster's level is too low for several tags and many keys.
func TestScriptsOfOneRoundFailAlone(t *testing.T) {
	m := newFakeStore()
	m.old.Store(true)
	m.data.Put("{t}a", "0")
	const count, large = "eval " + increment + " 1 {t}a", "eval return(redis.call('setrange',KEYS[1],2999999,'x')) 1 "
	got, _ := inOneRound(t, m, count,
		"eval redis.call('incr',KEYS[1])redis.pcall('get','other') 1 {t}a",
		"watch {t}a; multi; "+count+"; exec",
		"eval for--[[]]i=1,(501)do--[[]]redis.call('incr',KEYS[1])redis.call('incr','{t}'..i)end 1 {t}a",
		large+"{t}x", large+"{t}y", large+"{t}z", count, "eval return(redis.call('exists','{t}1')) 1 {t}a")
	if fmt.Sprint(got) != "[:1 -CROSSSLOT *-1 -ERR :3000000 :3000000 :3000000 :2 :0]" {
		t.Errorf("safety violation: %v", got)
	}
}

func TestAScriptRunsAgainAfterAConflict(t *testing.T) {
	m := newFakeStore()
	var conflicts atomic.Int64
	c := dialNew(t, intercepted{m, func(r *kvpb.Request) *kvpb.Response {
		if isCommit(r) && conflicts.Add(-1) >= 0 {
			m.data.Put("a", "10")
		}
		return nil
	}}, func(c *resp.Config) { c.RetryTime = time.Millisecond })
	conflicts.Store(2)
	exchange(t, c, "eval "+increment+" 1 a; get a", ":11 11")
	conflicts.Store(1 << 60)
	exchange(t, c, "eval "+increment+" 1 a; get a", "-TRYAGAIN 10")
}

func TestAScriptThatOnlyReadsSeesOneMoment(t *testing.T) {
	m := newFakeStore()
	c := dialNew(t, intercepted{m, func(r *kvpb.Request) *kvpb.Response {
		if string(r.GetGet().GetKey()) == "{t}b" {
			m.data.Put("{t}a", "new")
			m.data.Put("{t}b", "new")
		}
		return nil
	}}, nil)
	exchange(t, c, "eval_ro return(redis.call('mget','{t}a','{t}b')) 0", "*2 new new")
}

func TestAScriptIsNotRepeatedAfterAnUnknownOutcome(t *testing.T) {
	m := newFakeStore()
	c := dialNew(t, intercepted{m, func(r *kvpb.Request) *kvpb.Response {
		if !isCommit(r) {
			return nil
		}
		m.StartInternal(r, transact.Options{}, func(*kvpb.Response) {})
		return refuse(kvpb.Reason_REASON_DEADLINE_PASSED, "")
	}}, nil)
	exchange(t, c, "eval "+increment+" 1 a; get a", "-UNKNOWN 1")
}

// Another router is sent a plain write before each commit, which waits a while for its reply.
func TestPlainWritesYieldToAScriptThatKeepsConflicting(t *testing.T) {
	const writes = 20
	send, answered := make(chan struct{}, writes), make(chan struct{}, writes)
	var commits atomic.Int64
	m, peers := newFakeStore(), newMesh(t, 2)
	c := peers[0].dial(t, intercepted{m, func(r *kvpb.Request) *kvpb.Response {
		if isCommit(r) && commits.Add(1) <= writes {
			send <- struct{}{}
			select {
			case <-answered:
			case <-time.After(200 * time.Millisecond): // the write is being held
			}
		}
		return nil
	}}, time.Hour)
	plain, ended := peers[1].dial(t, m, time.Hour), make(chan struct{})
	go func() {
		defer close(ended)
		for range send {
			plain.Do("incr", "a")
			answered <- struct{}{}
		}
	}()
	got := c.Do("eval", increment, "1", "a")
	close(send)
	<-ended
	if got[0] != ':' || commits.Load() > writes {
		t.Errorf("%q after %d commits", got, commits.Load())
	}
}

// Each script gets its declared key, and then its shard stops answering.
func TestScriptsThatWaitForAShardLeaveRoomForOthers(t *testing.T) {
	const scripts = 300 // more than can run at once
	var waiting atomic.Int64
	outage, end := context.WithCancel(t.Context())
	defer end()
	_, addr := serve(t, intercepted{newFakeStore(), func(r *kvpb.Request) *kvpb.Response {
		if strings.HasSuffix(string(r.GetGet().GetKey()), "undeclared") {
			waiting.Add(1)
			<-outage.Done()
		}
		return nil
	}}, func(c *resp.Config) { c.RetryTime = time.Minute })
	conns := make([]*redistest.Conn, scripts)
	for i := range conns {
		conns[i] = redistest.Dial(t, addr)
	}
	for i, c := range conns {
		c.Send(redistest.Encode("eval", "return redis.call('incr', KEYS[1]) + redis.call('incr', KEYS[1] .. 'undeclared')", "1", fmt.Sprintf("{%d}", i)))
	}
	waittest.Until(t, "all scripts wait", func() bool { return waiting.Load() == scripts })
	exchange(t, redistest.Dial(t, addr), "eval "+increment+" 1 a", ":1")
	end()
	for _, c := range conns {
		if got := c.Answer(); got != ":2\r\n" && !strings.Contains(got, "time limit") { // on a busy machine
			t.Fatalf("safety violation: %q", got)
		}
	}
}

func TestScriptKillDiscardsTheWrites(t *testing.T) {
	_, addr := serve(t, newFakeStore(), nil)
	stuck, other := redistest.Dial(t, addr), redistest.Dial(t, addr)
	stuck.Send(redistest.Encode("eval", "redis.call('set', KEYS[1], 1) while true do end", "1", "a"))
	waittest.Until(t, "the script is killed", func() bool { return other.Do("script", "kill") == "+OK\r\n" })
	if got := stuck.Answer(); !strings.Contains(got, "killed") {
		t.Error(got)
	}
	exchange(t, other, "get a; script kill", "$-1 -NOTBUSY")
}

func TestScriptsOfASmallRouterGetLessMemory(t *testing.T) {
	for held, want := range map[int64]string{32 << 20: "memory limit of 16 MiB", 256 << 20: ":25000000"} {
		c := dialNew(t, newFakeStore(), func(c *resp.Config) { c.MaxHeldBytes = held })
		if got := c.Do("eval", "return #string.rep('x', 25e6)", "0"); !strings.Contains(got, want) {
			t.Errorf("with a budget of %d: %q, want %q", held, got, want)
		}
	}
}

func TestAScriptNamesItsUnknownCommand(t *testing.T) {
	c := dialNew(t, newFakeStore(), nil)
	for args, name := range map[string]string{`'GEOPOS', 'a', 'b'`: `"GEOPOS"`, `'config', 'rewrite'`: `"config rewrite"`, `'a\r\n'`: `"a\r\n"`} {
		if got := c.Do("eval", "redis.call("+args+")", "0"); !strings.HasPrefix(got, "-ERR Unknown Redis command called from script: "+name) {
			t.Errorf("%s: %q", args, got)
		}
	}
}

// Redis 7.0 refuses it.
func TestAScriptMayCallWait(t *testing.T) {
	c := dialNew(t, newFakeStore(), nil)
	if got, want := c.Do("eval", "return redis.call('wait', 1, 0)", "0"), c.Do("wait", "1", "0"); got != want || got[0] != ':' {
		t.Errorf("%q in a script, %q outside", got, want)
	}
}
