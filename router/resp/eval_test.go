package resp_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/redistest"
	"github.com/miruvor/miruvor/internal/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/reserved"
	"github.com/miruvor/miruvor/router/resp"
	"github.com/miruvor/miruvor/shard/write"
)

const increment = "return(redis.call('incr',KEYS[1]))"

func isCommit(r *kvpb.Request) bool {
	return r.GetTxn() != nil && !reserved.Is(write.TxnKey(r.GetTxn()))
}

func (m *model) change(key, value string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.set(key, []byte(value), 0)
}

// inOneRound sends each pipeline on its own connection, in order, while the queue of tag t is
// blocked. It returns the last reply to each, and the number of commits.
func inOneRound(t *testing.T, m *model, pipelines ...string) (last []string, commits int64) {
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
		waittest.Until(t, "the script is queued", func() bool { return s.Jobs() == int64(i+2) })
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
	if got, commits := inOneRound(t, newModel(), calls...); fmt.Sprint(got) != fmt.Sprint(want) || commits > 16 {
		t.Errorf("%v in %d commits", got, commits)
	}
}

func TestScriptsOfOneRoundFailAlone(t *testing.T) {
	m := newModel()
	m.change("{t}a", "0")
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
	m := newModel()
	var conflicts atomic.Int64
	c := dialNew(t, intercepted{m, func(r *kvpb.Request) *kvpb.Response {
		if isCommit(r) && conflicts.Add(-1) >= 0 {
			m.change("a", "10")
		}
		return nil
	}}, func(c *resp.Config) { c.RetryTime = time.Millisecond })
	conflicts.Store(2)
	exchange(t, c, "eval "+increment+" 1 a; get a", ":11 11")
	conflicts.Store(1 << 60)
	exchange(t, c, "eval "+increment+" 1 a; get a", "-TRYAGAIN 10")
}

func TestAScriptThatOnlyReadsSeesOneMoment(t *testing.T) {
	m := newModel()
	c := dialNew(t, intercepted{m, func(r *kvpb.Request) *kvpb.Response {
		if string(r.GetGet().GetKey()) == "{t}b" {
			m.change("{t}a", "new")
			m.change("{t}b", "new")
		}
		return nil
	}}, nil)
	exchange(t, c, "eval_ro return(redis.call('mget','{t}a','{t}b')) 0", "*2 new new")
}

func TestAScriptIsNotRepeatedAfterAnUnknownOutcome(t *testing.T) {
	m := newModel()
	c := dialNew(t, intercepted{m, func(r *kvpb.Request) *kvpb.Response {
		if !isCommit(r) {
			return nil
		}
		m.StartInternal(r, func(*kvpb.Response) {})
		return refuse(kvpb.Reason_REASON_DEADLINE_PASSED, "")
	}}, nil)
	exchange(t, c, "eval "+increment+" 1 a; get a", "-UNKNOWN 1")
}

// The fast router tries a whole script before each commit of the slow one.
func TestASlowRouterGetsItsTurn(t *testing.T) {
	m := newModel()
	_, addr := serve(t, m, func(c *resp.Config) { c.RetryTime = 20 * time.Millisecond })
	fast := redistest.Dial(t, addr)
	var wins atomic.Int64
	slow := dialNew(t, intercepted{m, func(r *kvpb.Request) *kvpb.Response {
		if isCommit(r) && fast.Do("eval", increment, "1", "a")[0] == ':' {
			wins.Add(1)
		}
		return nil
	}}, nil)
	if got := slow.Do("eval", increment, "1", "a"); got != fmt.Sprintf(":%d\r\n", wins.Load()+1) {
		t.Fatalf("%q after %d increments of the other router", got, wins.Load())
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, held := m.get(string(reserved.Turn([]byte("a")))); held {
		t.Error("the turn was not released")
	}
}

// A plain write is sent before each commit, which waits a while for its reply.
func TestPlainWritesYieldToAScriptThatKeepsConflicting(t *testing.T) {
	const writes = 20
	send, answered := make(chan struct{}, writes), make(chan struct{}, writes)
	var commits atomic.Int64
	_, addr := serve(t, intercepted{newModel(), func(r *kvpb.Request) *kvpb.Response {
		if isCommit(r) && commits.Add(1) <= writes {
			send <- struct{}{}
			select {
			case <-answered:
			case <-time.After(200 * time.Millisecond): // the write is being held
			}
		}
		return nil
	}}, func(c *resp.Config) { c.RetryTime = time.Hour })
	plain, ended := redistest.Dial(t, addr), make(chan struct{})
	go func() {
		defer close(ended)
		for range send {
			plain.Do("incr", "a")
			answered <- struct{}{}
		}
	}()
	got := redistest.Dial(t, addr).Do("eval", increment, "1", "a")
	close(send)
	<-ended
	if got[0] != ':' || commits.Load() > writes {
		t.Errorf("%q after %d commits", got, commits.Load())
	}
}

func load(c *redistest.Conn, source string) (sha string) {
	return strings.Fields(c.Do("script", "load", source))[1]
}

func TestRoutersShareScripts(t *testing.T) {
	m := newModel()
	a, b := dialNew(t, m, nil), dialNew(t, m, nil)
	sha := load(a, increment)
	exchange(t, b, "flushall; evalsha "+sha+" 1 a; script flush; evalsha "+sha+" 1 a", "+OK :1 +OK -NOSCRIPT")
	exchange(t, a, "script exists "+sha+"; eval "+increment+" 1 a", "*1 :0 :2")
	exchange(t, b, "evalsha "+sha+" 1 a; script flush", ":3 +OK")
	waittest.Until(t, "the other router drops the script", func() bool { return strings.HasPrefix(a.Do("evalsha", sha, "1", "a"), "-NOSCRIPT") })
	exchange(t, b, "multi; script load "+increment+"; evalsha "+sha+" 1 b; exec", "+OK +QUEUED +QUEUED *2 "+sha+" :1")
	exchange(t, b, "eval return(redis.call('del',KEYS[1])) 1 "+string(reserved.Script(sha)), "-ERR")
}

func TestScriptsRunWhileTheirShardIsDown(t *testing.T) {
	m := newModel()
	var up atomic.Bool
	a := dialNew(t, intercepted{m, func(r *kvpb.Request) *kvpb.Response {
		if !up.Load() && (reserved.Is(r.GetGet().GetKey()) || reserved.Is(write.TxnKey(r.GetTxn()))) {
			return refuse(kvpb.Reason_REASON_NO_QUORUM, "")
		}
		return nil
	}}, nil)
	sha := load(a, increment)
	exchange(t, a, "script exists "+sha+"; evalsha "+sha+" 1 a", "*1 :1 :1")
	up.Store(true)
	exchange(t, a, "script exists "+sha, "*1 :1")
	exchange(t, dialNew(t, m, nil), "evalsha "+sha+" 1 a", ":2")
}

func TestGeneratedScriptsEvictOnlyEachOther(t *testing.T) {
	m := newModel()
	c := dialNew(t, m, nil)
	sha := load(c, increment)
	for i := range 36 {
		exchange(t, c, fmt.Sprintf("eval return(%d)--%s 0", i, strings.Repeat("x", 1e6)), fmt.Sprint(":", i))
	}
	exchange(t, c, "evalsha "+sha+" 1 a; del a", ":1 :1")
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.rows) > 34 {
		t.Errorf("the cluster stores %d scripts of 1 MB", len(m.rows))
	}
}

func TestScriptKillDiscardsTheWrites(t *testing.T) {
	_, addr := serve(t, newModel(), nil)
	stuck, other := redistest.Dial(t, addr), redistest.Dial(t, addr)
	stuck.Send(redistest.Encode("eval", "redis.call('set', KEYS[1], 1) while true do end", "1", "a"))
	waittest.Until(t, "the script is killed", func() bool { return other.Do("script", "kill") == "+OK\r\n" })
	if got := stuck.Answer(); !strings.Contains(got, "killed") {
		t.Error(got)
	}
	exchange(t, other, "get a; script kill", "$-1 -NOTBUSY")
}
