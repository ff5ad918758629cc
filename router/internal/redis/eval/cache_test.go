package eval_test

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
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	lua "github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/shard/partition"
)

func load(c *redistest.Conn, source string) (sha string) {
	return strings.Fields(c.Do("script", "load", source))[1]
}

func dialPeer(t *testing.T, p resptest.MeshPeer, store resp.Store, retryTime time.Duration) *redistest.Conn {
	return resptest.Dial(t, store, func(c *resp.Config) { c.Mesh, c.RetryTime = p.Mesh, retryTime })
}

func TestRoutersShareScripts(t *testing.T) {
	routers := resptest.ServeMesh(t, 3)
	a, b := redistest.Dial(t, routers[0]), redistest.Dial(t, routers[1])
	sha := load(a, resptest.Increment)
	resptest.Exchange(t, b, "flushall; evalsha "+sha+" 1 a; script flush; evalsha "+sha+" 1 a", "+OK :1 +OK -NOSCRIPT")
	resptest.Exchange(t, a, "script exists "+sha+"; eval "+resptest.Increment+" 1 a", "*1 :0 :2")
	resptest.Exchange(t, b, "script exists "+sha+"; evalsha "+sha+" 1 a; script flush", "*1 :1 :3 +OK")
	resptest.Exchange(t, a, "evalsha "+sha+" 1 a", "-NOSCRIPT")
	resptest.Exchange(t, b, "multi; script load "+resptest.Increment+"; evalsha "+sha+" 1 b; exec", "+OK +QUEUED +QUEUED *2 "+sha+" :1")
	for _, source := range []string{"", strings.Repeat("-", lua.MaxSourceBytes)} {
		a.Do("eval", source, "0")
		resptest.Exchange(t, b, "evalsha "+lua.SHA([]byte(source))+" 0", "$-1")
	}
}

func TestALoadedScriptOutlivesItsRouterAndUsesNoKey(t *testing.T) {
	m, peers := resptest.NewStore(), resptest.NewMesh(t, 2)
	a, b := dialPeer(t, peers[0], m, 0), dialPeer(t, peers[1], m, 0)
	sha := load(a, "return 7")
	peers[0].Stop()
	resptest.Exchange(t, b, "evalsha "+sha+" 0; script flush; evalsha "+sha+" 0", ":7 +OK -NOSCRIPT")
	if m.Count() != 0 {
		t.Errorf("%d requests to stores", m.Count())
	}
}

func TestAFlushedScriptIsNotFetchedBackFromASlowRouter(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		m, peers := resptest.NewStore(), resptest.NewMesh(t, 3)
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
		a, b := dialPeer(t, peers[0], m, 0), dialPeer(t, peers[1], m, 0)
		sha := load(a, "return 7")
		a.Send("script flush\n")
		waittest.Until(t, "the script is gone", func() bool { return strings.HasPrefix(b.Do("evalsha", sha, "0"), "-NOSCRIPT") })
	})
}

func TestGeneratedScriptsEvictOnlyEachOther(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	sha := load(c, resptest.Increment)
	resptest.Exchange(t, c, "eval return(7) 0", ":7")
	for i := range 36 {
		resptest.Exchange(t, c, fmt.Sprintf("eval return(%d)--%s 0", i, strings.Repeat("x", 1e6)), fmt.Sprint(":", i))
	}
	resptest.Exchange(t, c, "script exists "+sha+" "+lua.SHA([]byte("return(7)")), "*2 :1 :0")
}

// The fast router tries a whole script before each commit of the slow one.
func TestASlowRouterGetsItsTurn(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const maxWins = 20
		m, peers := resptest.NewStore(), resptest.NewMesh(t, 2)
		fast := dialPeer(t, peers[0], m, 50*time.Millisecond)
		var wins atomic.Int64
		slow := dialPeer(t, peers[1], resptest.Intercept(m, func(r *kvpb.Request) *kvpb.Response {
			if resptest.IsCommit(r) && wins.Load() < maxWins && fast.Do("eval", resptest.Increment, "1", "a")[0] == ':' {
				wins.Add(1)
			}
			return nil
		}), 24*time.Hour)
		if got := slow.Do("eval", resptest.Increment, "1", "a"); got != fmt.Sprintf(":%d\r\n", wins.Load()+1) || wins.Load() == maxWins {
			t.Fatalf("%q after %d increments of the other router", got, wins.Load())
		}
		waittest.Until(t, "the turn has ended", func() bool { return fast.Do("eval", resptest.Increment, "1", "a")[0] == ':' })
	})
}

func TestTheTurnOfADeadRouterExpires(t *testing.T) {
	peers := resptest.NewMesh(t, 2)
	c := dialPeer(t, peers[0], resptest.NewStore(), time.Hour)
	peers[1].Do(&relaypb.Op{Verb: relaypb.Verb_VERB_CLAIM_TURN, Name: []byte("id"), Hash: uint32(partition.Of([]byte("a"))), DurationUs: 50_000})
	peers[1].Stop()
	resptest.Exchange(t, c, "eval "+resptest.Increment+" 1 a", ":1")
}
