package guard_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

const (
	allowed         = kvpb.Reason_REASON_UNSPECIFIED
	denied          = kvpb.Reason_REASON_PERMISSION_DENIED
	unauthenticated = kvpb.Reason_REASON_UNAUTHENTICATED
	full            = kvpb.Reason_REASON_QUOTA_EXCEEDED
)

// policy has one user, ann, who may read r and write w, and administers a, b and the key x.
func policy(password string, quota *pdpb.Quota) *pdpb.AccessPolicy {
	secret, _ := access.HashPassword(password, 1)
	return &pdpb.AccessPolicy{Enabled: true, Users: []*pdpb.User{{
		Name: "ann", Passwords: []*pdpb.Secret{secret}, Quota: quota,
		Grants: []*pdpb.Grant{
			{Prefix: []byte("r"), Read: true},
			{Prefix: []byte("w"), Write: true},
			{Prefix: []byte("b"), Admin: true},
			{Prefix: []byte("a"), Admin: true},
			{Prefix: []byte("aa"), Read: true},
			{Prefix: []byte("x"), Admin: true, Exact: true},
			{Prefix: []byte("news"), Read: true, Channel: true, Exact: true},
		},
	}}}
}

func connect(g *guard.Guard) *guard.Caller {
	c := g.NewCaller(protocol.GRPC, &net.TCPAddr{})
	c.Present(nil, dial.Header("ann", "secret", ""))
	return c
}

func enforcing(p *pdpb.AccessPolicy) (*guard.Guard, *guard.Caller) {
	g := guard.Open()
	g.Enforce(p)
	return g, connect(g)
}

func get(key string) *kvpb.Request {
	return &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: []byte(key)}}}
}

func writing(key string, w write.Write) *kvpb.Request {
	w.Key = []byte(key)
	return w.Request()
}

func put(key string) *kvpb.Request { return writing(key, write.Write{Op: command.Put}) }

func present() *kvpb.Condition { return &kvpb.Condition{Is: &kvpb.Condition_Present{Present: true}} }

func expect(t *testing.T, c *guard.Caller, want kvpb.Reason, requests ...*kvpb.Request) {
	t.Helper()
	for _, r := range requests {
		if d := c.Authorize("test", r); d.GetReason() != want {
			t.Errorf("%v: got %v, want %v", r, d, want)
		}
	}
}

func TestEveryKindOfRequestNeedsARight(t *testing.T) {
	_, c := enforcing(policy("secret", nil))
	calls := (&kvpb.Request{}).ProtoReflect().Descriptor().Oneofs().ByName("call").Fields()
	for i := range calls.Len() {
		r := &kvpb.Request{}
		r.ProtoReflect().Mutable(calls.Get(i))
		if batch := r.GetBatchWrite(); batch != nil {
			batch.Writes = []*kvpb.Write{write.ToBatch(put("a")), write.ToBatch(put("r"))}
		}
		if txn := r.GetTxn(); txn != nil {
			txn.ElseOps = []*kvpb.TxnOp{write.ToTxn(get("w"))}
		}
		if large := r.GetLargeTxn(); large != nil {
			large.Txn = &kvpb.TxnRequest{Compare: []*kvpb.Compare{{}}}
		}
		if fetch := r.GetFetch(); fetch != nil {
			fetch.Keys = [][]byte{{'k'}}
		}
		expect(t, c, denied, r)
	}
	expect(t, c, denied, &kvpb.Request{}, get("news"), get("xy"))
}

func TestAWriterWithoutReadLearnsNoValue(t *testing.T) {
	_, c := enforcing(policy("secret", nil))
	expect(t, c, allowed, put("w"), writing("w", write.Write{Op: command.Append}), writing("w", write.Write{Op: command.Delete}))
	for _, w := range []write.Write{
		{Op: command.Put, ReturnPrevious: true},
		{Op: command.Delete, Condition: present()},
		{Op: command.Expire, ReturnPrevious: true},
		{Op: command.Increment},
		{Op: command.IncrementFloat},
		{Op: command.SetBit},
	} {
		expect(t, c, denied, writing("w", w), writing("r", w))
		expect(t, c, allowed, writing("a", w))
	}
	expect(t, c, denied, &kvpb.Request{Call: &kvpb.Request_Txn{Txn: &kvpb.TxnRequest{Compare: []*kvpb.Compare{{Key: []byte("w")}}}}})
	expect(t, c, kvpb.Reason_REASON_INVALID_ARGUMENT, &kvpb.Request{Call: put("w").Call, Session: &kvpb.Session{Client: 1}})
}

func TestASpanMustLieWithinTheGrants(t *testing.T) {
	_, c := enforcing(policy("secret", nil))
	for bounds, want := range map[[2]string]kvpb.Reason{
		{"a", "c"}: allowed, {"r1", "r2"}: allowed, {"x", "x\x00"}: allowed,
		{"a", "c\x00"}: denied, {"a", "s"}: denied, {"", "b"}: denied, {"r", ""}: denied, {"x", "y"}: denied, {"w", "x"}: denied,
	} {
		if d := c.AuthorizeSpan("scan", access.Read, guard.Span{Start: []byte(bounds[0]), End: []byte(bounds[1])}); d.GetReason() != want {
			t.Errorf("%q: got %v, want %v", bounds, d, want)
		}
	}
}

func TestChannelsHaveTheirOwnGrants(t *testing.T) {
	_, c := enforcing(policy("secret", nil))
	news := []byte("news")
	if c.AuthorizeChannel("subscribe", access.Read, news, false) != nil || !c.MayReceive(news) {
		t.Error("the granted channel is refused")
	}
	if c.AuthorizeChannel("publish", access.Write, news, false) == nil || c.AuthorizeChannel("psubscribe", access.Read, news, true) == nil ||
		c.MayReceive([]byte("a")) {
		t.Error("more than the grant is allowed")
	}
}

func TestNothingIsAllowedWithoutAPolicyOrACaller(t *testing.T) {
	expect(t, connect(guard.New(nil, time.Now)), kvpb.Reason_REASON_NOT_READY, get("a"))
	expect(t, guard.From(t.Context()), unauthenticated, get("a"))
	expect(t, guard.From(guard.Trusted(t.Context())), allowed, get("a"))
}

func TestAnOpenConnectionFollowsThePolicy(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		g, c := enforcing(&pdpb.AccessPolicy{})
		expect(t, c, allowed, get("z"))
		g.Enforce(policy("secret", nil))
		expect(t, c, denied, get("z"))
		g.Enforce(policy("changed", nil))
		expect(t, c, unauthenticated, get("a"))

		p := policy("secret", nil)
		p.Users[0].Passwords[0].ExpiresAtMs = time.Now().Add(time.Hour).UnixMilli()
		g.Enforce(p)
		expect(t, c, allowed, get("a"))
		<-time.After(time.Hour)
		expect(t, c, unauthenticated, get("a"))
		if g.Age() != time.Hour {
			t.Errorf("the policy's age is %v", g.Age())
		}
	})
}

func TestCredentialsWorkAgainOnceTheClockIsRight(t *testing.T) {
	now := time.Now()
	audit, _ := access.OpenAudit("", slog.New(slog.DiscardHandler))
	g, p := guard.New(audit, func() time.Time { return now }), policy("secret", nil)
	p.Users[0].Passwords[0].ExpiresAtMs = now.AddDate(0, 1, 0).UnixMilli()
	g.Enforce(p)
	now = now.AddDate(1, 0, 0)
	open := connect(g)
	expect(t, open, unauthenticated, get("a"))
	now = now.AddDate(-1, 0, 0)
	expect(t, open, allowed, get("a"))
	expect(t, connect(g), allowed, get("a"))
}

func TestAPoolWithAnOutdatedPasswordCostsOneHash(t *testing.T) {
	g, _ := enforcing(policy("changed", nil))
	var pool sync.WaitGroup
	for range 100 {
		pool.Go(func() { expect(t, connect(g), unauthenticated, get("a")) })
	}
	pool.Wait()
	if n := g.Authenticator().Hashes(); n != 1 {
		t.Errorf("%d hashes", n)
	}
}

func TestARevokedTokenCostsNoHash(t *testing.T) {
	g, c := enforcing(policy("secret", nil))
	token, _ := access.NewToken("ci")
	c.Present(nil, dial.Header("", "", token))
	expect(t, c, unauthenticated, get("a"))
	if n := g.Authenticator().Hashes(); n != 0 {
		t.Errorf("%d hashes", n)
	}
}

func TestRatesHoldOverTime(t *testing.T) {
	for name, test := range map[string]struct {
		user, cluster           *pdpb.Quota
		routers, keys, response int
		perSecond               int
	}{
		"requests":     {user: &pdpb.Quota{RequestsPerSecond: 100}, perSecond: 100},
		"four routers": {user: &pdpb.Quota{RequestsPerSecond: 100}, routers: 4, perSecond: 25},
		"batches":      {user: &pdpb.Quota{RequestsPerSecond: 100}, keys: 10, perSecond: 10},
		"bytes":        {user: &pdpb.Quota{BytesPerSecond: 1000}, response: 40, perSecond: 20},
		"cluster":      {user: &pdpb.Quota{RequestsPerSecond: 100}, cluster: &pdpb.Quota{RequestsPerSecond: 50}, perSecond: 50},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			p := policy("secret", test.user)
			p.Quota = test.cluster
			g, c := enforcing(p)
			g.ShareAmong(test.routers)
			<-time.After(time.Hour) // saves up one second only
			admitted := 0
			for range 9 {
				g.Enforce(p) // does not refill the buckets
				for range 500 {
					if c.Charge(func() (string, int, int) { return "get", test.keys, 10 }) == nil {
						admitted++
						c.ChargeResponse(test.response)
					}
					<-time.After(2 * time.Millisecond)
				}
			}
			if want := 10 * test.perSecond; admitted != want {
				t.Errorf("%s: %d calls in 9 s, want %d", name, admitted, want)
			}
		})
	}
}

func TestAScanWaitsForItsBytes(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		_, c := enforcing(policy("secret", &pdpb.Quota{BytesPerSecond: 1000}))
		began := time.Now()
		for range 5 {
			c.Pace(t.Context())
			c.ChargeResponse(2000)
		}
		if took := time.Since(began).Round(time.Millisecond); took != 7*time.Second {
			t.Errorf("the fifth page started after %v", took)
		}
	})
}

func TestAKeyQuotaFollowsTheCount(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		g, c := enforcing(policy("secret", &pdpb.Quota{Keys: 10}))
		var perSpan atomic.Int64 // ann may write two spans
		go g.CountData(t.Context(), guard.Sources{Scan: func(_ context.Context, _ guard.Span, _ bool, visit func([]byte, uint64) bool) error {
			n := perSpan.Load()
			if n < 0 {
				return errors.New("no quorum")
			}
			for range n {
				visit(nil, 0)
			}
			return nil
		}}, slog.New(slog.DiscardHandler))
		for _, step := range []struct {
			keys int64
			want kvpb.Reason
		}{{4, allowed}, {5, full}, {-1, full}, {4, allowed}} {
			perSpan.Store(step.keys)
			<-time.After(time.Second)
			synctest.Wait()
			expect(t, c, step.want, put("a"), writing("a", write.Write{Op: command.Increment}))
			expect(t, c, allowed, get("a"), writing("a", write.Write{Op: command.Delete}), writing("a", write.Write{Op: command.Put, Condition: present()}))
		}
	})
}

func BenchmarkAuthorize(b *testing.B) {
	for name, p := range map[string]*pdpb.AccessPolicy{"off": {}, "on": policy("secret", nil)} {
		g, c := enforcing(p)
		r := put("a")
		b.Run("connection/"+name, func(b *testing.B) {
			for b.Loop() {
				c.Authorize("put", r)
			}
		})
		b.Run("call/"+name, func(b *testing.B) {
			for b.Loop() {
				connect(g).Authorize("put", r)
			}
		})
	}
}
