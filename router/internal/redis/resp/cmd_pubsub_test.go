package resp_test

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/pubsub"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

func expectMessages(t *testing.T, c *redistest.Conn, channel string, payloads ...string) {
	t.Helper()
	for _, payload := range payloads {
		if got, want := c.Answer(), redistest.Encode("message", channel, payload); got[1:] != want[1:] {
			t.Fatalf("safety violation: got %.80q, want %.80q", got, want)
		}
	}
}

func TestPipelinedMessagesKeepTheirOrderAndTheirReplies(t *testing.T) {
	routers := resptest.ServeMesh(t, 2)
	near, far, publisher := resptest.SubscribeTo(t, routers[0], "c"), resptest.SubscribeTo(t, routers[1], "c"), redistest.Dial(t, routers[0])
	payloads := make([]string, 1000)
	var pipeline strings.Builder
	for i := range payloads {
		if payloads[i] = fmt.Sprint(i); i == 500 {
			payloads[i] = strings.Repeat("x", pubsub.MaxPayloadBytes)
		}
		pipeline.WriteString("incr n\n" + redistest.Encode("publish", "c", payloads[i]) + "publish other x\n")
	}
	publisher.Send(pipeline.String())
	for i := range payloads {
		if got := publisher.Answer() + publisher.Answer() + publisher.Answer(); got != fmt.Sprintf(":%d\r\n:2\r\n:0\r\n", i+1) {
			t.Fatalf("replies %d: %q", i, got)
		}
	}
	expectMessages(t, near, "c", payloads...)
	far.Send("unsubscribe\n")
	expectMessages(t, far, "c", payloads...)
	if got := publisher.Do("publish", "c", payloads[500]+"x"); !strings.HasPrefix(got, "-ERR the message") {
		t.Errorf("an oversized message: %q", got)
	}
	resptest.Exchange(t, near, "subscribe d "+strings.Repeat("x", pubsub.MaxNameBytes+1)+"; unsubscribe c", "-ERR *3 unsubscribe c :0")
}

func TestAMessageWaitsForTheEarlierWritesOfItsPipeline(t *testing.T) {
	m, held := resptest.NewStore(), make(chan func(), 1)
	m.Hold = func(_ *kvpb.Request, carryOut func()) bool {
		held <- carryOut
		return true
	}
	_, addr := resptest.Serve(t, m, nil)
	subscriber := resptest.SubscribeTo(t, addr, "c")
	redistest.Dial(t, addr).Send("set a 1\npublish c written\n")
	write := <-held
	resptest.Exchange(t, redistest.Dial(t, addr), "publish c before", ":1")
	write()
	expectMessages(t, subscriber, "c", "before", "written")
}

func TestOnlyACommitPublishesAndOnlyOnce(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		m := resptest.NewStore()
		var conflicts atomic.Int64
		_, addr := resptest.Serve(t, resptest.Intercept(m, func(r *kvpb.Request) *kvpb.Response {
			if resptest.IsCommit(r) && conflicts.Add(-1) >= 0 {
				time.Sleep(time.Millisecond) // on the fake clock, so that the time for retries runs out
				m.Data.Put("a", "10")
			}
			return nil
		}), func(c *resp.Config) { c.RetryTime = time.Millisecond })
		subscriber, c := resptest.SubscribeTo(t, addr, "c"), redistest.Dial(t, addr)
		const script = "eval return(redis.call('publish','c',redis.call('incr','a'))+redis.call('publish','c','next')) 1 a"
		conflicts.Store(2)
		resptest.Exchange(t, c, script, ":2")
		conflicts.Store(1 << 60)
		resptest.Exchange(t, c, script, "-TRYAGAIN")
		conflicts.Store(0)
		resptest.Exchange(t, c, "watch a; incr a; multi; publish c aborted; exec", "+OK :11 +OK +QUEUED *-1")
		resptest.Exchange(t, c, "multi; publish c first; "+script+"; publish c last; exec", "+OK +QUEUED +QUEUED +QUEUED *3 :1 :2 :1")
		expectMessages(t, subscriber, "c", "11", "next", "first", "12", "next", "last")
	})
}

func TestAClientsOwnMessageFollowsTheReplyOfExec(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	c.Do("hello", "3")
	c.Do("subscribe", "c")
	resptest.Exchange(t, c, "multi; publish c own; unsubscribe c; exec", "+OK +QUEUED +QUEUED *2 :1 >3 unsubscribe c :0")
	expectMessages(t, c, "c", "own")
}

func TestClientReplyOffDoesNotSilencePushes(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), nil)
	c.Do("hello", "3")
	c.Send("client reply off\nping\n")
	resptest.Exchange(t, c, "subscribe c", ">3 subscribe c :1")
	c.Send("publish c own\n")
	expectMessages(t, c, "c", "own")
	resptest.Exchange(t, c, "client reply on", "+OK")
}

func TestASlowSubscriberIsDisconnectedAndOthersMissNothing(t *testing.T) {
	for limit, held := range map[string]int64{"of one subscriber": 1 << 30, "of all": 16 << 20} {
		s, addr := resptest.Serve(t, resptest.NewStore(), func(c *resp.Config) { c.MaxHeldBytes, c.WriteTimeout = held, time.Hour })
		resptest.SubscribeTo(t, addr, "c")
		fast, publisher, payload := resptest.SubscribeTo(t, addr, "c"), redistest.Dial(t, addr), strings.Repeat("x", 1<<20)
		for sent := 0; publisher.Do("publish", "c", payload) == ":2\r\n"; sent++ {
			if expectMessages(t, fast, "c", payload); sent > 100 {
				t.Fatalf("the limit %s does not hold", limit)
			}
		}
		expectMessages(t, fast, "c", payload)
		waittest.Until(t, "the slow subscriber is gone", func() bool { return s.Clients() == 2 })
		resptest.Exchange(t, publisher, "pubsub numsub c", "*2 c :1")
	}
}

func TestChannelsNeedRightsAlsoAfterSubscribing(t *testing.T) {
	g := guard.Open()
	grant := func(prefix string) {
		g.Enforce(&pdpb.AccessPolicy{Enabled: true, Users: []*pdpb.User{{
			Name: access.DefaultUser, Anonymous: true,
			Grants: []*pdpb.Grant{{Prefix: []byte(prefix), Channel: true, Read: true, Write: true}, {Read: true, Write: true}},
		}}})
	}
	grant("")
	_, addr := resptest.Serve(t, resptest.NewStore(), func(c *resp.Config) { c.Guard = g })
	kept, revoked, c := resptest.SubscribeTo(t, addr, "own"), resptest.SubscribeTo(t, addr, "other"), redistest.Dial(t, addr)
	grant("own")
	if got, err := revoked.Read(); !errors.Is(err, io.EOF) {
		t.Errorf("a revoked subscriber read %q, %v", got, err)
	}
	for _, denied := range []string{"subscribe own other", "ssubscribe other", "psubscribe ow*", "psubscribe [o]wn", "publish other x", "spublish other x"} {
		resptest.Exchange(t, c, denied+"; multi; publish own x; "+denied+"; exec", "-NOPERM +OK +QUEUED -NOPERM -EXECABORT")
	}
	resptest.Exchange(t, c, "eval return(redis.call('publish','other','x')) 0; publish own y; psubscribe own*", "-NOPERM :1 *3 psubscribe own* :1")
	expectMessages(t, kept, "own", "y")
}
