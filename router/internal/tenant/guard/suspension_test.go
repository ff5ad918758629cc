package guard_test

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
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

// hear passes a witness several notices of a revision.
func hear(w *guard.Witness, revision uint64, notices int) {
	for range notices {
		w.Notice(revision, 0)
	}
}

func policyAt(revision uint64) *pdpb.AccessPolicy {
	p := policy("secret", nil)
	p.Revision = revision
	return p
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

func TestARouterThatMissesAChangeIsSuspendedUntilItHasCaughtUp(t *testing.T) {
	for _, authenticates := range []bool{true, false} { // the missed change may have turned authentication on
		p := policyAt(7)
		p.Enabled = authenticates
		g, c := enforcing(p)
		store := g.NewWitness()
		hear(store, 9, 11)
		g.Enforce(nil) // from a deposed driver
		wantSuspension(t, c, "")
		hear(store, 9, 1)
		wantSuspension(t, c, "has missed a change")
		for _, outdated := range []*pdpb.AccessPolicy{nil, policyAt(8)} {
			g.Enforce(outdated)
			wantSuspension(t, c, "has missed a change")
		}
		g.Enforce(policyAt(9))
		wantSuspension(t, c, "")
	}
}

func TestARouterThatMissesOnlyAdditionsServesTheClientsThatItKnows(t *testing.T) {
	for _, authenticates := range []bool{true, false} {
		p := policyAt(7)
		p.Enabled = authenticates
		g, c := enforcing(p)
		store := g.NewWitness()
		for range 15 {
			store.Notice(9, 2)
		}
		wantSuspension(t, c, "")

		// An open cluster must not serve the new tenant in the root.
		tenant := access.Credentials{User: "tenant", Secret: "new"}
		certified := func(name string) func(*guard.Caller) {
			chain := []*x509.Certificate{{Subject: pkix.Name{CommonName: name}}}
			return func(c *guard.Caller) {
				c.Logout()
				c.Present(&tls.ConnectionState{PeerCertificates: chain, VerifiedChains: [][]*x509.Certificate{chain}}, "")
			}
		}
		for how, arrive := range map[string]func(*guard.Caller){
			"has a certificate with its name": certified("tenant"),
			"has an issued certificate":       certified(access.TenantCertificateName("tenant")),
			"presents credentials":            func(c *guard.Caller) { c.PresentCredentials(tenant) },
			"selects the namespace":           func(c *guard.Caller) { c.Select([]string{"tenant"}, nil, nil) },
		} {
			other := connect(g)
			arrive(other)
			if d := other.Authorize("get", get("r")); d.GetReason() != kvpb.Reason_REASON_NOT_READY {
				t.Errorf("a new tenant that %s gets %v, want NOT_READY", how, d)
			}
		}

		for range 12 {
			store.Notice(11, 1)
		}
		wantSuspension(t, c, "has missed a change")
		g.Enforce(policyAt(10))
		wantSuspension(t, c, "")
	}
}

func TestANewTenantThatCameBeforeTheFirstNoticeDoesNotStayInTheRoot(t *testing.T) {
	token, _ := access.NewToken("t")
	chain := []*x509.Certificate{{Subject: pkix.Name{CommonName: access.TenantCertificateName("tenant")}}}
	password := access.Credentials{User: "tenant", Secret: "new"}
	for how, arrive := range map[string]func(*guard.Caller){
		"a token":        func(c *guard.Caller) { c.Present(nil, "Bearer "+token) },
		"a password":     func(c *guard.Caller) { c.PresentCredentials(password) },
		"a failed login": func(c *guard.Caller) { c.Login("auth", password) },
		"a certificate": func(c *guard.Caller) {
			c.Present(&tls.ConnectionState{PeerCertificates: chain, VerifiedChains: [][]*x509.Certificate{chain}}, "")
		},
	} {
		g := guard.Open()
		tenant, anonymous := connect(g), connect(g)
		tenant.Logout()
		anonymous.Logout()
		arrive(tenant)
		if d := tenant.Authorize("get", get("r")); d != nil {
			t.Fatalf("%s before the notice: %v", how, d)
		}
		g.NewWitness().Notice(1, 1)
		if d := tenant.Authorize("get", get("r")); d.GetReason() != kvpb.Reason_REASON_NOT_READY {
			t.Errorf("a tenant with %s gets %v, want NOT_READY", how, d)
		}
		if d := anonymous.Authorize("get", get("r")); d != nil {
			t.Errorf("a client without credentials gets %v", d)
		}
	}
}

func TestFurtherChangesDoNotPutOffASuspension(t *testing.T) {
	for name, changes := range map[string]func(*guard.Guard, *guard.Witness){
		"it gets none": func(_ *guard.Guard, w *guard.Witness) { hear(w, 8, 6); hear(w, 9, 6) },
		"it gets the first": func(g *guard.Guard, w *guard.Witness) {
			hear(w, 8, 1)
			hear(w, 9, 6)
			g.Enforce(policyAt(8))
			hear(w, 9, 6)
		},
	} {
		t.Run(name, func(t *testing.T) {
			g, c := enforcing(policyAt(7))
			changes(g, g.NewWitness())
			wantSuspension(t, c, "has missed a change")
		})
	}
}

func TestOnlyALastingLagSuspendsARouter(t *testing.T) {
	for name, events := range map[string]func(*guard.Guard, *guard.Witness){
		"nothing has changed":   func(_ *guard.Guard, w *guard.Witness) { hear(w, 7, 15) },
		"the stores are behind": func(_ *guard.Guard, w *guard.Witness) { hear(w, 6, 15) },
		"the driver failed after a change": func(g *guard.Guard, _ *guard.Witness) {
			for range 100 {
				hear(g.NewWitness(), 8, 3)
			}
		},
		"the store hears of each change first": func(g *guard.Guard, w *guard.Witness) {
			for i := range uint64(100) {
				g.Enforce(policyAt(7 + i))
				hear(w, 8+i, 1)
			}
		},
		"the cluster has gone back": func(g *guard.Guard, w *guard.Witness) { hear(w, 8, 15); hear(w, 7, 1); g.Enforce(nil) },
	} {
		t.Run(name, func(t *testing.T) {
			g, c := enforcing(policyAt(7))
			events(g, g.NewWitness())
			wantSuspension(t, c, "")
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
