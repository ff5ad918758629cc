package resp_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/relaypb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	lua "github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/shard/partition"
)

func load(c *redistest.Conn, source string) (sha string) {
	return strings.Fields(c.Do("script", "load", source))[1]
}

func (p meshPeer) dial(t *testing.T, store resp.Store, retryTime time.Duration) *redistest.Conn {
	return dialNew(t, store, func(c *resp.Config) { c.Mesh, c.RetryTime = p.Mesh, retryTime })
}

func TestRoutersShareScripts(t *testing.T) {
	routers := serveMesh(t, 3)
	a, b := redistest.Dial(t, routers[0]), redistest.Dial(t, routers[1])
	sha := load(a, increment)
	exchange(t, b, "flushall; evalsha "+sha+" 1 a; script flush; evalsha "+sha+" 1 a", "+OK :1 +OK -NOSCRIPT")
	exchange(t, a, "script exists "+sha+"; eval "+increment+" 1 a", "*1 :0 :2")
	exchange(t, b, "script exists "+sha+"; evalsha "+sha+" 1 a; script flush", "*1 :1 :3 +OK")
	exchange(t, a, "evalsha "+sha+" 1 a", "-NOSCRIPT")
	exchange(t, b, "multi; script load "+increment+"; evalsha "+sha+" 1 b; exec", "+OK +QUEUED +QUEUED *2 "+sha+" :1")
	for _, source := range []string{"", strings.Repeat("-", lua.MaxSourceBytes)} {
		a.Do("eval", source, "0")
		exchange(t, b, "evalsha "+lua.SHA([]byte(source))+" 0", "$-1")
	}
}

func TestALoadedScriptOutlivesItsRouterAndUsesNoKey(t *testing.T) {
	m, peers := newFakeStore(), newMesh(t, 2)
	a, b := peers[0].dial(t, m, 0), peers[1].dial(t, m, 0)
	sha := load(a, "return 7")
	peers[0].stop()
	exchange(t, b, "evalsha "+sha+" 0; script flush; evalsha "+sha+" 0", ":7 +OK -NOSCRIPT")
	if m.count() != 0 {
		t.Errorf("%d requests to stores", m.count())
	}
}

func TestAFlushedScriptIsNotFetchedBackFromASlowRouter(t *testing.T) {
	m, peers := newFakeStore(), newMesh(t, 3)
	var flushed atomic.Bool
	proceed := make(chan struct{})
	defer close(proceed)
	peers[2].Handle(func(op *relaypb.Op) *relaypb.Result {
		if op.Verb == relaypb.Verb_VERB_BEGIN_FLUSH {
			<-proceed
			flushed.Store(true)
		}
		if flushed.Load() {
			return &relaypb.Result{}
		}
		return &relaypb.Result{Count: 1, Names: [][]byte{[]byte("return 7")}}
	})
	a, b := peers[0].dial(t, m, 0), peers[1].dial(t, m, 0)
	sha := load(a, "return 7")
	a.Send("script flush\n")
	waittest.Until(t, "the script is gone", func() bool { return strings.HasPrefix(b.Do("evalsha", sha, "0"), "-NOSCRIPT") })
}

func TestGeneratedScriptsEvictOnlyEachOther(t *testing.T) {
	c := dialNew(t, newFakeStore(), nil)
	sha := load(c, increment)
	exchange(t, c, "eval return(7) 0", ":7")
	for i := range 36 {
		exchange(t, c, fmt.Sprintf("eval return(%d)--%s 0", i, strings.Repeat("x", 1e6)), fmt.Sprint(":", i))
	}
	exchange(t, c, "script exists "+sha+" "+lua.SHA([]byte("return(7)")), "*2 :1 :0")
}

// The fast router tries a whole script before each commit of the slow one.
func TestASlowRouterGetsItsTurn(t *testing.T) {
	const maxWins = 20
	m, peers := newFakeStore(), newMesh(t, 2)
	fast := peers[0].dial(t, m, 50*time.Millisecond)
	var wins atomic.Int64
	slow := peers[1].dial(t, intercepted{m, func(r *kvpb.Request) *kvpb.Response {
		if isCommit(r) && wins.Load() < maxWins && fast.Do("eval", increment, "1", "a")[0] == ':' {
			wins.Add(1)
		}
		return nil
	}}, 24*time.Hour)
	if got := slow.Do("eval", increment, "1", "a"); got != fmt.Sprintf(":%d\r\n", wins.Load()+1) || wins.Load() == maxWins {
		t.Fatalf("%q after %d increments of the other router", got, wins.Load())
	}
	waittest.Until(t, "the turn has ended", func() bool { return fast.Do("eval", increment, "1", "a")[0] == ':' })
}

func TestTheTurnOfADeadRouterExpires(t *testing.T) {
	peers := newMesh(t, 2)
	c := peers[0].dial(t, newFakeStore(), time.Hour)
	peers[1].Do(&relaypb.Op{Verb: relaypb.Verb_VERB_CLAIM_TURN, Name: []byte("id"), Hash: uint32(partition.Of([]byte("a"))), DurationUs: 50_000})
	peers[1].stop()
	exchange(t, c, "eval "+increment+" 1 a", ":1")
}
