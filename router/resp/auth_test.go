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

	"github.com/miruvor/miruvor/internal/access"
	"github.com/miruvor/miruvor/internal/redistest"
	"github.com/miruvor/miruvor/internal/tlstest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/guard"
	"github.com/miruvor/miruvor/router/resp"
)

func TestALoginSurvivesEnablingAndEndsWithItsUser(t *testing.T) {
	secret, _ := access.HashPassword("secret", 1)
	users := []*pdpb.User{{Name: "ann", Passwords: []*pdpb.Secret{secret}, Grants: []*pdpb.Grant{{Prefix: []byte("a"), Read: true, Write: true}}}}
	g := guard.Open()
	g.Enforce(&pdpb.AccessPolicy{Users: users})
	c := dialNew(t, newModel(), func(c *resp.Config) { c.Guard = g })
	exchange(t, c, "auth ann wrong; auth ann secret; set b 1; acl setuser eve on", "-WRONGPASS +OK +OK -ERR")
	g.Enforce(&pdpb.AccessPolicy{Enabled: true, Users: users})
	exchange(t, c, "mset a 1 b 2; get a; reset; get a; auth ann secret; incr a", "-NOPERM $-1 +RESET -NOAUTH +OK :1")
	g.Enforce(&pdpb.AccessPolicy{Enabled: true, Users: []*pdpb.User{{Name: "ann", Passwords: users[0].Passwords, Disabled: true}}})
	exchange(t, c, "get a", "-NOAUTH")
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
			c := dialNew(t, newModel(), func(c *resp.Config) { c.Guard = g })
			if got := c.Do(strings.Fields(login + test.password)...); got[0] == '-' {
				t.Fatalf("%s: %q", login, got)
			}
			exchange(t, c, "get a; subscribe a; client list; auth ann secret", "-LOADING -LOADING -LOADING -LOADING")
			g.Enforce(&pdpb.AccessPolicy{Enabled: test.users != nil, Users: test.users})
			exchange(t, c, "get a; get b", test.want)
		}
	}
}

func TestARateQuotaAdmitsATransactionWhole(t *testing.T) {
	g := guard.Open()
	g.Enforce(&pdpb.AccessPolicy{Quota: &pdpb.Quota{BytesPerSecond: 1}})
	c := dialNew(t, newModel(), func(c *resp.Config) { c.Guard = g })
	exchange(t, c, "multi; set a 1; set a "+strings.Repeat("x", 60)+"; exec", "+OK +QUEUED +QUEUED *2 +OK +OK")
	exchange(t, c, "multi; del a; exec; ping", "+OK -TRYAGAIN -EXECABORT +PONG")
}

func TestLargeCommandsWaitForTheFirstPolicy(t *testing.T) {
	g := guard.New(nil, time.Now)
	c := dialNew(t, newModel(), func(c *resp.Config) { c.Guard = g })
	large := "client setname " + strings.Repeat("x", 1<<20)
	exchange(t, c, "client setname a; "+large, "+OK -LOADING")
	g.Enforce(&pdpb.AccessPolicy{})
	exchange(t, c, large, "+OK")
}

func TestAClientWithoutAHandshakeIsDisconnected(t *testing.T) {
	_, addr := serveOver(t, newModel(), func(c *resp.Config) { c.CommandTimeout = time.Millisecond },
		func(l net.Listener) net.Listener { return tls.NewListener(l, tlstest.Certificate(t)) })
	if _, err := redistest.Dial(t, addr).Read(); !errors.Is(err, io.EOF) {
		t.Errorf("the connection stays open: %v", err)
	}
}
