package resp_test

import (
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

func TestALoginSurvivesEnablingAndEndsWithItsUser(t *testing.T) {
	secret, _ := access.HashPassword("secret", 1)
	users := []*pdpb.User{{Name: "ann", Passwords: []*pdpb.Secret{secret}, Grants: []*pdpb.Grant{{Prefix: []byte("a"), Read: true, Write: true}}}}
	g := guard.Open()
	g.Enforce(&pdpb.AccessPolicy{Users: users})
	c := resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) { c.Guard = g })
	resptest.Exchange(t, c, "auth ann wrong; auth ann secret; set b 1; acl setuser eve on", "-WRONGPASS +OK +OK -ERR")
	g.Enforce(&pdpb.AccessPolicy{Enabled: true, Users: users})
	resptest.Exchange(t, c, "mset a 1 b 2; get a; reset; get a; auth ann secret; incr a", "-NOPERM $-1 +RESET -NOAUTH +OK :1")
	g.Enforce(&pdpb.AccessPolicy{Enabled: true, Users: []*pdpb.User{{Name: "ann", Passwords: users[0].Passwords, Disabled: true}}})
	resptest.Exchange(t, c, "get a", "-NOAUTH")
	if _, err := c.Read(); !errors.Is(err, io.EOF) {
		t.Errorf("the connection stays open: %v", err)
	}
}

func TestTheFirstPolicyChecksAnEarlierLogin(t *testing.T) {
	secret, _ := access.HashPassword("secret", 1)
	grants := []*pdpb.Grant{{Prefix: []byte("a"), Read: true}}
	protected := []*pdpb.User{{Name: access.DefaultUser, Passwords: []*pdpb.Secret{secret}, Grants: grants}}
	anonymous := []*pdpb.User{{Name: access.DefaultUser, Anonymous: true, Grants: grants}}
	audit, _ := access.OpenAudit("", slog.New(slog.DiscardHandler))
	for _, test := range []struct {
		users          []*pdpb.User
		password, want string
	}{
		{nil, "any", "$-1 $-1"},
		{anonymous, "any", "$-1 -NOPERM"},
		{protected, "secret", "$-1 -NOPERM"},
		{protected, "wrong", "-NOAUTH -NOAUTH"},
	} {
		for _, login := range []string{"auth ", "auth default ", "hello 2 auth default "} {
			g := guard.New(audit, time.Now)
			c := resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) { c.Guard = g })
			if got := c.Do(strings.Fields(login + test.password)...); got[0] == '-' {
				t.Fatalf("%s: %q", login, got)
			}
			resptest.Exchange(t, c, "get a; subscribe a; client list; auth ann secret", "-LOADING -LOADING -LOADING -LOADING")
			g.Enforce(&pdpb.AccessPolicy{Enabled: test.users != nil, Users: test.users})
			resptest.Exchange(t, c, "get a; get b", test.want)
		}
	}
}

func TestARateQuotaAdmitsATransactionWhole(t *testing.T) {
	g := guard.Open()
	g.Enforce(&pdpb.AccessPolicy{Quota: &pdpb.Quota{BytesPerSecond: 1}})
	c := resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) { c.Guard = g })
	resptest.Exchange(t, c, "multi; set a 1; set a "+strings.Repeat("x", 60)+"; exec", "+OK +QUEUED +QUEUED *2 +OK +OK")
	resptest.Exchange(t, c, "multi; del a; exec; ping", "+OK -TRYAGAIN -EXECABORT +PONG")
}

func limitedTo(t *testing.T, quota *pdpb.Quota) *redistest.Conn {
	return resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) { c.Guard = resptest.GuardWithQuota(quota) })
}

func TestAFreeCommandDoesNotAdmitATransaction(t *testing.T) {
	c := limitedTo(t, &pdpb.Quota{RequestsPerSecond: 1})
	resptest.Exchange(t, c, "multi; ping; set a 1; ping; incr a; exec", "+OK +QUEUED +QUEUED +QUEUED +QUEUED *4 +PONG +OK +PONG :2")
	for _, free := range []string{"ping", "select 0", "unwatch", "client getname"} {
		resptest.Exchange(t, c, "multi; "+free+"; set a 1; exec", "+OK +QUEUED -TRYAGAIN -EXECABORT")
	}
}

func TestAScriptIsChargedForTheKeysThatItUses(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const quota = 20
		for _, test := range []struct {
			source, keys string
			want         int
		}{
			{"return 1", "0", 1},
			{"return 1", "2 {t}1 {t}2", 2},
			{"for i = 1, 9 do redis.call('incr', KEYS[1]) end", "1 a", 1},
			{"for i = 1, 9 do redis.call('incr', '{t}' .. i) end", "0", 9},
			{"for i = 1, 9 do redis.call('get', '{t}' .. i) end", "2 {t}1 {t}2", 9},
			{"for i = 1, 9 do redis.call('get', '{t}' .. i) end redis.call('get', 'other')", "0", 10},
			{"for i = 1, 9 do redis.call('publish', 'news', i) end", "0", 9},
			{"redis.call('msetnx', '{t}1', 1, '{t}2', 1, '{t}3', 1)", "0", 3},
		} {
			for _, inMulti := range []bool{false, true} {
				c := limitedTo(t, &pdpb.Quota{RequestsPerSecond: quota})
				if inMulti {
					c.Do("multi")
				}
				c.Do(append([]string{"eval", test.source}, strings.Fields(test.keys)...)...)
				if inMulti {
					c.Do("exec")
				}
				charged := quota
				for charged >= 0 && c.Do("get", "a")[0] != '-' {
					charged--
				}
				if charged != test.want {
					t.Errorf("%s, in MULTI %v: %d requests, want %d", test.source, inMulti, charged, test.want)
				}
			}
		}
	})
}

func TestAScriptIsChargedForTheBytesOfEveryWrite(t *testing.T) {
	for _, args := range []string{"'set', 'a', v", "'set', 'a', v, 'ifne', 1", "'msetnx', 'a', v", "'publish', 'a', v"} {
		c := limitedTo(t, &pdpb.Quota{BytesPerSecond: 1000})
		c.Do("eval", "local v = ('x'):rep(1000) redis.call("+args+")", "0")
		if got := c.Do("get", "b"); !strings.HasPrefix(got, "-TRYAGAIN") {
			t.Errorf("after %s: %q", args, got)
		}
	}
}

func TestLargeCommandsWaitForTheFirstPolicy(t *testing.T) {
	g := guard.New(nil, time.Now)
	c := resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) { c.Guard = g })
	large := "set a " + strings.Repeat("x", 1<<20)
	resptest.Exchange(t, c, "client setname a; "+large, "+OK -LOADING")
	g.Enforce(&pdpb.AccessPolicy{})
	resptest.Exchange(t, c, large, "+OK")
}

func TestAClientWithoutAHandshakeIsDisconnected(t *testing.T) {
	_, addr := resptest.ServeOver(t, resptest.NewStore(), func(c *resp.Config) { c.CommandTimeout = time.Millisecond },
		func(l net.Listener) net.Listener { return tls.NewListener(l, tlstest.Certificate(t)) })
	if _, err := redistest.Dial(t, addr).Read(); !errors.Is(err, io.EOF) {
		t.Errorf("the connection stays open: %v", err)
	}
}

func TestARouterThatGetsNoUsersSaysSo(t *testing.T) {
	g := guard.Open()
	g.Enforce(&pdpb.AccessPolicy{UsersWithheld: true})
	c := resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) { c.Guard = g })
	token := "mvt_" + strings.Repeat("A", 26)
	for _, line := range []string{"auth " + token, "auth default " + token, "auth ann secret", "hello 2 auth ann secret"} {
		if got := c.Do(strings.Fields(line)...); !strings.Contains(got, "node certificate") {
			t.Errorf("%s: %q", line, got)
		}
	}
	resptest.Exchange(t, c, "auth secret; auth default secret", "-ERR +OK")
}
