package console

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/loadpb"
)

func TestAnActionIsOnlyPlannedUntilItIsConfirmed(t *testing.T) {
	f := open(t, noUsers(), Options{Actions: true})
	for _, e := range examples() {
		if !strings.HasPrefix(e.path, "actions/") {
			continue
		}
		for body, dry := range map[string]bool{e.body: false, strings.Replace(e.body, `,"confirm":true`, "", 1): true} {
			decoded[plan](t, f.do(e.method, apiPath+e.path, body))
			calls := f.cluster.called()
			if len(calls) != 1 || calls[0].request.(interface{ GetDryRun() bool }).GetDryRun() != dry {
				t.Errorf("%s %s: %v", e.path, body, calls)
			}
		}
	}
}

func TestAPlanNamesTheStoreThatTheDriverChose(t *testing.T) {
	f := open(t, noUsers(), Options{Actions: true})
	if p := decoded[plan](t, f.do("POST", apiPath+"actions/transfer", `{"shard":1}`)); p.Request != (actionRequest{Shard: 1, To: 3}) {
		t.Errorf("%+v", p)
	}
}

func TestAFailedActionSaysWhetherItMayHaveStarted(t *testing.T) {
	for failure, want := range map[error]string{
		status.Error(codes.FailedPrecondition, "no"): `"kind":"refused","reason":"INVALID_ARGUMENT"`,
		status.Error(codes.Unauthenticated, "no"):    `"kind":"refused","reason":"PERMISSION_DENIED"`,
		context.DeadlineExceeded:                     `"kind":"unknown"`,
	} {
		f := open(t, noUsers(), Options{Actions: true})
		f.cluster.failure = failure
		w := f.do("POST", apiPath+"actions/drain", `{"store":1,"confirm":true}`)
		if lines := f.audited(); !strings.Contains(w.Body.String(), want) || len(lines) != 1 || lines[0]["outcome"] != access.Failed {
			t.Errorf("%v: %s, audited %v", failure, w.Body, lines)
		}
	}
}

func TestADisconnectionSaysWhyItsRouterDidNotConfirmIt(t *testing.T) {
	f := open(t, noUsers(), Options{Actions: true})
	f.cluster.missing = []*loadpb.MissingRouter{{Addr: "r:1", Why: "it refuses"}}
	w := f.do("POST", apiPath+"clients/kill", `{"router":"r:1","protocol":"redis","addr":"c:1"}`)
	if w.Code == http.StatusOK || !strings.Contains(w.Body.String(), "it refuses") {
		t.Errorf("status %d: %s", w.Code, w.Body)
	}
}

func TestBadInputReachesNoService(t *testing.T) {
	f := open(t, noUsers(), Options{Actions: true})
	for _, c := range []struct {
		method, path, body string
		status             int
	}{
		{"POST", "actions/move", `{"shard":1,"dry_run":true,"confirm":true}`, http.StatusBadRequest},
		{"POST", "actions/move", `{"shard":-1}`, http.StatusBadRequest},
		{"POST", "actions/move", `{"shard":1}{"confirm":true}`, http.StatusBadRequest},
		{"POST", "actions/move", strings.Repeat(" ", maxBodyBytes) + "{}", http.StatusRequestEntityTooLarge},
		{"POST", "clients/kill", `{"protocol":"redis"}`, http.StatusBadRequest},
		{"POST", "session", `{"user":"admin","secret":"x"}`, http.StatusBadRequest}, // no users
		{"GET", "shards/0/why", "", http.StatusBadRequest},
		{"GET", "stores/one/why", "", http.StatusBadRequest},
		{"GET", "actions/drain", "", http.StatusNotFound},
		{"GET", "v1/kv/a", "", http.StatusNotFound},
	} {
		w := f.do(c.method, apiPath+c.path, c.body)
		if calls := f.cluster.called(); w.Code != c.status || len(calls) > 0 {
			t.Errorf("%s %.40s: status %d after the calls %v: %s", c.path, c.body, w.Code, calls, w.Body)
		}
	}
}

func TestViewersNeitherOverloadTheDriverNorBlockActions(t *testing.T) {
	f := open(t, noUsers(), Options{Actions: true})
	for range 5 * driverCallBurst {
		f.do("GET", apiPath+"shards/1/why", "")
	}
	if calls := f.cluster.called(); len(calls) != driverCallBurst {
		t.Errorf("%d calls", len(calls))
	}
	decoded[plan](t, f.do("POST", apiPath+"actions/drain", `{"store":1}`))
}
