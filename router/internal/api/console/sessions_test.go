package console

import (
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func (f *fixture) works(session change) bool {
	return f.do("GET", apiPath+"load", "", session).Code == http.StatusOK
}

func TestALoginIsAuditedAndAFirstVisitIsNot(t *testing.T) {
	f := open(t, users(t), Options{Actions: true})
	if view := get[sessionView](f, "session"); !view.NeedsLogin || len(f.audited()) > 0 {
		t.Errorf("the first visit: %+v", view)
	}
	w := f.do("POST", apiPath+"session", `{"user":"monitor","secret":"admin-secret"}`)
	if lines := f.audited(); w.Code != http.StatusUnauthorized || len(lines) != 1 || lines[0]["outcome"] != access.Refused {
		t.Errorf("a wrong password: status %d, audited %v", w.Code, lines)
	}
	session := f.login("monitor")
	if lines := f.audited(); len(lines) != 1 || lines[0]["user"] != "monitor" || lines[0]["outcome"] != access.Done {
		t.Errorf("a login: audited %v", lines)
	}
	if view := get[sessionView](f, "session", session); view.NeedsLogin || view.User != "monitor" || !view.MayView ||
		!strings.Contains(view.NoActions, "role admin") {
		t.Errorf("after the login: %+v", view)
	}
}

func TestAnAnonymousCallerOnAnotherMachineIsAskedToLogIn(t *testing.T) {
	policy := users(t)
	policy.Users = append(policy.Users, &pdpb.User{Name: access.DefaultUser, Anonymous: true})
	f := open(t, policy, Options{})
	local, remote := get[sessionView](f, "session"), get[sessionView](f, "session", fromAfar)
	if local.NeedsLogin || !remote.NeedsLogin || len(f.audited()) > 0 {
		t.Errorf("local %+v, remote %+v", local, remote)
	}
}

func TestASessionEnds(t *testing.T) {
	for name, end := range map[string]func(*fixture, change){
		"at logout": func(f *fixture, session change) { f.do("DELETE", apiPath+"session", "", session) },
		"when idle": func(f *fixture, _ change) { f.now = f.now.Add(sessionIdle + time.Second) },
		"of age, though it is used": func(f *fixture, session change) {
			for range sessionLife / sessionIdle {
				f.now = f.now.Add(sessionIdle)
				if !f.works(session) {
					f.t.Fatal("it ended early")
				}
			}
			f.now = f.now.Add(time.Second)
		},
		"with its user": func(f *fixture, _ change) {
			policy := users(f.t)
			access.Find(policy.Users, "admin").Disabled = true
			f.guard.Enforce(policy)
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := open(t, users(t), Options{})
			session := f.login("admin")
			if !f.works(session) {
				t.Fatal("a new session does not work")
			}
			end(f, session)
			if f.works(session) {
				t.Error("the session still works")
			}
			f.console.sessions.dropExpired()
			if n := f.console.sessions.count(); n != 0 {
				t.Errorf("%d sessions still hold a password", n)
			}
		})
	}
}

func TestASessionIsNoCredentialOutsideTheConsole(t *testing.T) {
	f := open(t, users(t), Options{})
	if w := f.do("GET", "/v1/scan", "", f.login("admin")); w.Code != http.StatusUnauthorized {
		t.Errorf("status %d", w.Code)
	}
}

func TestSessionsAreBoundedAndAUserDisplacesOnlyItsOwn(t *testing.T) {
	f := open(t, users(t), Options{})
	admin, first := f.login("admin"), f.login("guest")
	for range maxUserSessions {
		f.now = f.now.Add(time.Second)
		f.login("guest")
	}
	if !f.works(admin) || f.works(first) {
		t.Errorf("the other user's session works: %t; the oldest of this user: %t", f.works(admin), f.works(first))
	}
	for i := range maxSessions {
		f.console.sessions.begin(strconv.Itoa(i), "")
	}
	if n := f.console.sessions.count(); n != maxSessions {
		t.Errorf("%d sessions", n)
	}
}
