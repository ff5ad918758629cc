package guard_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

func TestAnOutdatedPolicyAdmitsNoUserUntilItIsConfirmed(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		g, c := enforcing(policy("secret", nil))
		go g.LimitAge(t.Context(), time.Minute)
		after := func(d time.Duration, want kvpb.Reason) {
			t.Helper()
			time.Sleep(d) // virtual time
			if got := c.Authorize("get", get("r")).GetReason(); got != want {
				t.Errorf("at an age of %v: %v, want %v", g.Age(), got, want)
			}
		}
		after(time.Minute, allowed)
		after(2*time.Second, kvpb.Reason_REASON_NOT_READY)
		g.Enforce(nil)
		after(0, allowed)
		g.Enforce(&pdpb.AccessPolicy{})
		after(time.Hour, allowed) // an open cluster has nothing to revoke
	})
}

// hear passes a guard one notice of a store each second.
func hear(g *guard.Guard, revision uint64, seconds int) {
	for range seconds {
		pass(time.Second)
		g.NoticeRevision(revision)
	}
}

// wantSuspension checks that requests and logins are refused with a text, or allowed if the text is empty.
func wantSuspension(t *testing.T, c *guard.Caller, text string) {
	t.Helper()
	for _, d := range []*kvpb.ErrorDetail{c.Authorize("get", get("r")), c.Login("auth", access.Credentials{User: "ann", Secret: "secret"})} {
		if (d == nil) != (text == "") || (d != nil && (d.Reason != kvpb.Reason_REASON_NOT_READY || !strings.Contains(d.Message, text))) {
			t.Errorf("got %v, want %q", d, text)
		}
	}
}

func TestARouterThatMissesAChangeIsSuspendedUntilItHearsFromADriver(t *testing.T) {
	for _, authenticates := range []bool{true, false} { // the missed change may have turned authentication on
		waittest.InVirtualTime(t, func(t *testing.T) {
			p := policy("secret", nil)
			p.Enabled, p.Revision = authenticates, 7
			g, c := enforcing(p)
			hear(g, 8, 10)
			wantSuspension(t, c, "")
			hear(g, 8, 1)
			wantSuspension(t, c, "has missed a change")
			g.Enforce(nil)
			hear(g, 8, 10)
			wantSuspension(t, c, "")
		})
	}
}

func TestTheAbsenceOfDriversAloneSuspendsNoRouter(t *testing.T) {
	for name, outage := range map[string]func(*guard.Guard){
		"nothing has changed":      func(g *guard.Guard) { hear(g, 7, 3600) },
		"the stores are behind":    func(g *guard.Guard) { hear(g, 6, 3600) },
		"it failed after a change": func(g *guard.Guard) { hear(g, 8, 3); pass(time.Hour); hear(g, 8, 3) },
		"many stores have heard": func(g *guard.Guard) {
			for range 100 {
				g.NoticeRevision(8)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				p := policy("secret", nil)
				p.Revision = 7
				g, c := enforcing(p)
				outage(g)
				wantSuspension(t, c, "")
			})
		})
	}
}

func TestARouterWithoutAPolicySaysWhyItIsSuspended(t *testing.T) {
	g := guard.New(nil, time.Now)
	g.Suspend(errors.New("too old"))
	c := connect(g)
	wantSuspension(t, c, "too old")
	g.Enforce(policy("secret", nil))
	wantSuspension(t, c, "")
}

func TestARouterThatMustAuthenticateWithoutUsersIsSuspended(t *testing.T) {
	g, c := enforcing(&pdpb.AccessPolicy{Enabled: true, UsersWithheld: true})
	g.Enforce(nil)
	wantSuspension(t, c, "node certificate")
	g.Enforce(&pdpb.AccessPolicy{UsersWithheld: true})
	if err := g.Suspension(); err != nil {
		t.Errorf("in an open cluster: %v", err)
	}
}
