package load_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestTheLinksOfRoutersAreListedWithAName(t *testing.T) {
	two := livetest.OpenTwo(t, router.Config{})
	waittest.Until(t, "each router has named the link of the other, and no client", func() bool {
		r, err := two.LoadClient().ListClients(two.As("admin"), &loadpb.ListClientsRequest{Filter: &loadpb.ClientFilter{Name: "miruvor-router"}})
		return err == nil && r.Total == 2 && r.Clients[0].Router != r.Clients[1].Router
	})
}

func TestASlowRequestHasTheNameThatItsUserKnows(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		two := openSlow(t)
		two.Redis(two.A, "ann").Do("hset", "ann/h", "f", "v")
		two.Redis(two.A, "ann").Do("scan", "0")
		var calls []string
		for _, slow := range two.Load("ann").SlowRequests {
			calls = append(calls, slow.Call)
		}
		if slices.Sort(calls); !slices.Equal(slices.Compact(calls), []string{"hset", "scan"}) {
			t.Errorf("the calls are %v", calls)
		}
	})
}

func TestReportsAndTheAuditLogNameTheToken(t *testing.T) {
	web, webSecret := access.NewToken("web")
	jobs, jobsSecret := access.NewToken("jobs")
	two := livetest.OpenTwo(t, router.Config{SlowRequest: time.Nanosecond},
		&pdpb.User{Name: "eve", Roles: []string{access.RoleReadOnly}, Tokens: []*pdpb.Secret{webSecret, jobsSecret}})
	two.Tokens["web"], two.Tokens["jobs"] = web, jobs
	redis := two.Redis(two.A, "web")
	redis.Do("get", "k")
	if _, err := two.B.KV.Get(two.As("jobs"), &kvpb.GetRequest{Key: []byte("k")}); err != nil {
		t.Fatal(err)
	}
	r := two.Load("admin")
	clients, _ := two.LoadClient().ListClients(two.As("admin"), &loadpb.ListClientsRequest{Filter: &loadpb.ClientFilter{User: "eve"}})
	for list, names := range map[string][]string{
		"keys":          r.Keys[0].Users[0].TokenNames,
		"users":         sortedNames(r.Users[0].Tokens, (*loadpb.TokenLoad).GetName),
		"slow requests": sortedNames(r.SlowRequests, (*loadpb.SlowRequest).GetTokenName),
		"clients":       sortedNames(clients.GetClients(), (*loadpb.Client).GetTokenName),
	} {
		if !slices.Equal(names, []string{"jobs", "web"}) {
			t.Errorf("the %s name the tokens %q", list, names)
		}
	}
	if seen := two.Load("mon").String(); strings.Contains(seen, "token") {
		t.Errorf("a monitor sees %s", seen)
	}
	redis.Do("set", "k", "refused")
	if audit := two.Audited(); !strings.Contains(audit, `"user":"eve","token_name":"web"`) || strings.Contains(audit, web) {
		t.Errorf("the audit log has %s", audit)
	}
}

func sortedNames[T any](rows []T, name func(T) string) (names []string) {
	for _, row := range rows {
		names = append(names, name(row))
	}
	slices.Sort(names)
	return names
}
