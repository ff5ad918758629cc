package console

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// example is a valid call of a route, and who may make it.
type example struct {
	method, path, body string
	needs              audience
}

func examples() []example {
	return []example{
		{"GET", "session", "", forAll},
		{"POST", "session", `{"user":"admin","secret":"admin-secret"}`, forAll},
		{"DELETE", "session", "", forAll},
		{"GET", "cluster", "", forMonitors},
		{"GET", "events", "", forMonitors},
		{"GET", "shards/1", "", forMonitors},
		{"GET", "shards/1/why", "", forMonitors},
		{"GET", "stores/1/why", "", forMonitors},
		{"POST", "actions/transfer", `{"shard":1,"confirm":true}`, forAdministrators},
		{"POST", "actions/move", `{"shard":1,"from":2,"confirm":true}`, forAdministrators},
		{"POST", "actions/split", `{"shard":1,"confirm":true}`, forAdministrators},
		{"POST", "actions/drain", `{"store":1,"confirm":true}`, forAdministrators},
		{"POST", "actions/undrain", `{"store":1,"confirm":true}`, forAdministrators},
		{"GET", "load", "", forUsers},
		{"GET", "namespaces", "", forUsers},
		{"GET", "clients", "", forUsers},
		{"POST", "clients/kill", `{"router":"r:1","protocol":"redis","addr":"c:1"}`, forAdministrators},
		{"GET", "keyspace", "", forUsers},
		{"GET", "etcd", "", forUsers},
		{"GET", "v1/scan", "", forUsers},
		{"GET", "v1/collection", "", forUsers},
		{"GET", "v1/watch", "", forUsers},
		{"POST", "v1/batch", `{"operations":[{"op":"delete","key":"a"}]}`, forUsers},
	}
}

func TestEveryRouteHasAnExample(t *testing.T) {
	for _, r := range open(t, noUsers(), Options{}).console.routes() {
		path := strings.ReplaceAll(r.path, "{id}", "1")
		if !slices.ContainsFunc(examples(), func(e example) bool { return e.method == r.method && e.path == path }) {
			t.Errorf("%s %s has no example, so its checks are not tested", r.method, r.path)
		}
	}
}

func withCertificate(name string) change {
	chain := []*x509.Certificate{{Subject: pkix.Name{CommonName: name}}}
	return func(r *http.Request) {
		r.TLS = &tls.ConnectionState{PeerCertificates: chain, VerifiedChains: [][]*x509.Certificate{chain}}
	}
}

func overTLS(r *http.Request) { r.TLS = &tls.ConnectionState{} }

// Each caller gets the routes of one audience and of the wider ones.
func TestEveryRouteChecksItsCaller(t *testing.T) {
	anonymous := users(t)
	anonymous.Users = append(anonymous.Users, &pdpb.User{Name: access.DefaultUser, Anonymous: true, Roles: []string{access.RoleAdmin}})
	actions := Options{Actions: true}
	listed := Options{Actions: true, Hosts: []string{"db.example.org"}}
	afar := []change{fromAfar, at("DB.example.org:7402")}
	const unknown, denied = http.StatusUnauthorized, http.StatusForbidden

	for name, c := range map[string]struct {
		policy  *pdpb.AccessPolicy
		options Options
		login   string
		changes []change
		user    string
		gets    audience
		refusal int
	}{
		"no credentials":             {users(t), actions, "", nil, "", forAll, unknown},
		"wrong password":             {users(t), actions, "", []change{header("Authorization", "Bearer wrong")}, "", forAll, unknown},
		"node certificate":           {users(t), actions, "", []change{withCertificate(tlsconfig.NodeName)}, "", forAll, unknown},
		"user without a role":        {users(t), actions, "guest", afar, "guest", forUsers, denied},
		"admin of a namespace":       {withTenant(t), actions, "tenant", afar, "tenant", forUsers, denied},
		"monitor":                    {users(t), actions, "monitor", afar, "monitor", forMonitors, denied},
		"administrator":              {users(t), actions, "admin", afar, "admin", forAdministrators, 0},
		"administrator, by default":  {users(t), Options{}, "admin", nil, "admin", forMonitors, denied},
		"certificate of a user":      {users(t), actions, "", append(afar, withCertificate("monitor")), "monitor", forMonitors, denied},
		"anonymous, local":           {anonymous, actions, "", nil, "default", forAdministrators, 0},
		"anonymous, remote":          {anonymous, actions, "", afar, "default", forAll, denied},
		"open, by default":           {noUsers(), Options{}, "", nil, "", forMonitors, denied},
		"open, local":                {noUsers(), actions, "", []change{at("[::1]:7402")}, "", forAdministrators, 0},
		"open, remote":               {noUsers(), actions, "", afar, "", forAll, denied},
		"open, remote as localhost":  {noUsers(), actions, "", []change{fromAfar}, "", forAll, denied},
		"open, through a proxy":      {noUsers(), actions, "", []change{header("X-Forwarded-For", "192.0.2.7")}, "", forAll, denied},
		"open, a rebound name":       {noUsers(), listed, "", []change{at("localhost.example.com:7402")}, "", forAll, denied},
		"open, a listed name":        {noUsers(), listed, "", afar, "", forAdministrators, 0},
		"open, listed, no actions":   {noUsers(), Options{Hosts: listed.Hosts}, "", afar, "", forMonitors, denied},
		"open, TLS, no certificate":  {noUsers(), listed, "", []change{overTLS}, "", forAll, denied},
		"open, TLS, any certificate": {noUsers(), listed, "", append(afar, withCertificate("app")), "", forAdministrators, 0},
	} {
		t.Run(name, func(t *testing.T) {
			f := open(t, c.policy, c.options)
			changes := c.changes
			if c.login != "" {
				changes = append(slices.Clone(changes), f.login(c.login))
				f.audited()
			}
			for _, e := range examples() {
				switch {
				case e.needs == forAll:
				case e.needs >= c.gets:
					f.wantServed(e, c.user, changes)
				default:
					f.wantRefused(e, c.user, c.refusal, changes)
				}
			}
		})
	}
}

func (f *fixture) wantServed(e example, user string, changes []change) {
	f.t.Helper()
	if w := f.do(e.method, apiPath+e.path, e.body, changes...); w.Code != http.StatusOK {
		f.t.Errorf("%s: status %d: %s", e.path, w.Code, w.Body)
	}
	for _, call := range f.cluster.called() {
		if call.name != "ClusterStatus" && call.name != "ListEvents" && !slices.Equal(call.users, []string{user}) {
			f.t.Errorf("%s: %s was called for %q, want %q", e.path, call.name, call.users, user)
		}
	}
	lines := f.audited()
	if e.needs != forAdministrators {
		if len(lines) > 0 {
			f.t.Errorf("%s: audited %v", e.path, lines)
		}
		return
	}
	if len(lines) != 1 || lines[0]["outcome"] != access.Done || lines[0]["user"] != user || lines[0]["remote"] == "" {
		f.t.Errorf("%s: audited %v", e.path, lines)
	}
}

func (f *fixture) wantRefused(e example, user string, status int, changes []change) {
	f.t.Helper()
	w := f.do(e.method, apiPath+e.path, e.body, changes...)
	if calls := f.cluster.called(); w.Code != status || len(calls) > 0 {
		f.t.Errorf("%s: status %d, want %d, after the calls %v: %s", e.path, w.Code, status, calls, w.Body)
	}
	if challenge := strings.Join(w.Header().Values("WWW-Authenticate"), " "); strings.Contains(challenge, "Basic") {
		f.t.Errorf("%s: the browser would open its password dialog for %q", e.path, challenge)
	}
	if lines := f.audited(); len(lines) != 1 || lines[0]["outcome"] != access.Refused || lines[0]["user"] != user {
		f.t.Errorf("%s: audited %v", e.path, lines)
	}
}

func TestNoRouteServesThePageOfAnotherSite(t *testing.T) {
	without := func(name string) change { return func(r *http.Request) { r.Header.Del(name) } }
	for name, changes := range map[string][]change{
		"another site":          {header("Sec-Fetch-Site", "cross-site")},
		"another port":          {header("Sec-Fetch-Site", "same-site")},
		"only an origin":        {without("Sec-Fetch-Site"), header("Origin", "http://localhost:3000")},
		"a sandbox":             {without("Sec-Fetch-Site"), header("Origin", "null")},
		"a form, link or image": {without("Sec-Fetch-Site"), without(pageHeader)},
	} {
		for _, policy := range []*pdpb.AccessPolicy{noUsers(), users(t)} {
			f := open(t, policy, Options{Actions: true})
			for _, e := range examples() {
				w := f.do(e.method, apiPath+e.path, e.body, append(changes, withCertificate("admin"))...)
				if calls := f.cluster.called(); w.Code != http.StatusForbidden || len(calls) > 0 {
					t.Errorf("%s: %s %s: status %d after the calls %v", name, e.method, e.path, w.Code, calls)
				}
				preflight := f.do("OPTIONS", apiPath+e.path, "", changes...)
				if preflight.Code != http.StatusMethodNotAllowed || preflight.Header().Get("Access-Control-Allow-Origin") != "" {
					t.Errorf("%s: the preflight of %s gets %d, %v", name, e.path, preflight.Code, preflight.Header())
				}
			}
		}
	}
}

func TestEveryResponseForbidsFramesAndForeignContent(t *testing.T) {
	f := open(t, users(t), Options{})
	for path, mediaType := range map[string]string{
		"": "text/html", "app.js": "text/javascript", "app.css": "text/css", "icon.svg": "image/svg+xml", "licenses.txt": "text/plain",
		"missing": "text/plain", "api/session": "application/json", "api/cluster": "application/json",
	} {
		h := f.do("GET", "/console/"+path, "").Header()
		if h.Get("Content-Security-Policy") != contentPolicy || h.Get("X-Frame-Options") != "DENY" || !strings.HasPrefix(h.Get("Content-Type"), mediaType) {
			t.Errorf("/console/%s has the headers %v", path, h)
		}
	}
}

func TestThePageLoadsBeforeTheRouterKnowsItsUsers(t *testing.T) {
	f := open(t, nil, Options{Actions: true})
	page := f.do("GET", "/console/", "")
	if again := f.do("GET", "/console/", "", header("If-None-Match", page.Header().Get("Etag"))); page.Code != http.StatusOK ||
		again.Code != http.StatusNotModified {
		t.Errorf("the page has status %d, and then %d", page.Code, again.Code)
	}
	for _, e := range examples() {
		w := f.do(e.method, apiPath+e.path, e.body)
		if e.method != "DELETE" && (w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "placement driver")) {
			t.Errorf("%s %s: status %d: %s", e.method, e.path, w.Code, w.Body)
		}
	}
}
