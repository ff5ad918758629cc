package etcd_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// tenants is a router with authentication, and the etcds "etcd" (the default), "shop" and "wiki". Each user's password is
// its name. The user clerk may write under a/ and c/, and read under a/ and r/ in shop.
type tenants struct {
	*port
	policy   *pdpb.AccessPolicy
	auditLog string
}

func password(text string) []*pdpb.Secret {
	secret, _ := access.HashPassword(text, 1)
	return []*pdpb.Secret{secret}
}

func tenantsPolicy() *pdpb.AccessPolicy {
	policy := policyWith(theEtcd(), &pdpb.Namespace{Name: "shop", Id: 8, Etcd: true}, &pdpb.Namespace{Name: "wiki", Id: 9, Etcd: true})
	policy.Enabled, policy.WatchKey = true, []byte("key")
	policy.Users = []*pdpb.User{
		{Name: "admin", Roles: []string{access.RoleAdmin}},
		{Name: "shop", Namespace: "shop", Roles: []string{access.RoleReadWrite}},
		{Name: "wiki", Namespace: "wiki", Roles: []string{access.RoleReadWrite}},
		{Name: "clerk", Namespace: "shop", Grants: []*pdpb.Grant{
			{Prefix: []byte("a/"), Read: true, Write: true}, {Prefix: []byte("c/"), Write: true}, {Prefix: []byte("r/"), Read: true},
		}},
	}
	for _, u := range policy.Users {
		u.Passwords = password(u.Name)
	}
	return policy
}

func openTenants(t *testing.T) *tenants { return openTenantsWith(t, router.Config{}) }

func openTenantsWith(t *testing.T, c router.Config) *tenants {
	s := &tenants{policy: tenantsPolicy(), auditLog: filepath.Join(t.TempDir(), "audit")}
	c.AuditLog = s.auditLog
	s.port = openPort(t, c)
	for _, name := range []string{"shop", "wiki"} {
		_, err := s.KV.SetEtcd(t.Context(), &kvpb.SetEtcdRequest{Namespace: name, Create: true})
		s.must(err)
	}
	s.edit(func(*pdpb.AccessPolicy) {})
	return s
}

// edit returns when the router enforces the change.
func (s *tenants) edit(change func(*pdpb.AccessPolicy)) {
	s.policy = proto.CloneOf(s.policy)
	s.policy.Revision++
	change(s.policy)
	s.policies <- s.policy
	s.policies <- nil
}

func (s *tenants) editUser(name string, change func(*pdpb.User)) {
	s.edit(func(p *pdpb.AccessPolicy) { change(access.Find(p.Users, name)) })
}

func (p *port) login(name, secret string) (string, error) {
	response, err := pb.NewAuthClient(p.conn).Authenticate(p.t.Context(), &pb.AuthenticateRequest{Name: name, Password: secret})
	return response.GetToken(), err
}

func (p *port) ticket(name string) string {
	p.t.Helper()
	ticket, err := p.login(name, name)
	p.must(err)
	return ticket
}

func (p *port) with(token string) context.Context {
	return metadata.AppendToOutgoingContext(p.t.Context(), "token", token)
}

// client is etcd's own.
func (p *port) client(name, secret string) *clientv3.Client {
	p.t.Helper()
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{p.Router.EtcdAddr()}, Username: name, Password: secret, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{dial.Func(nettest.Dial).Option()},
	})
	p.must(err)
	p.t.Cleanup(func() { c.Close() })
	return c
}

// etcdOf returns the ID of the namespace that serves a call.
func (p *port) etcdOf(ctx context.Context) (uint64, error) {
	response, err := p.kv.Range(ctx, &pb.RangeRequest{Key: []byte("a/")})
	return response.GetHeader().GetClusterId(), err
}

func (p *port) wantEtcd(ctx context.Context, want uint64) {
	p.t.Helper()
	if got, err := p.etcdOf(ctx); got != want {
		p.t.Errorf("the call reaches etcd %d, want %d: %v", got, want, err)
	}
}

func (p *port) wantError(want error) func(any, error) {
	return func(_ any, err error) {
		p.t.Helper()
		if !errors.Is(rpctypes.Error(err), rpctypes.Error(want)) {
			p.t.Errorf("got %v, want %v", err, want)
		}
	}
}

func (s *tenants) wantAudited(parts ...string) {
	s.t.Helper()
	logged, _ := os.ReadFile(s.auditLog)
	if !slices.ContainsFunc(strings.Split(string(logged), "\n"), func(line string) bool {
		return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(line, part) })
	}) {
		s.t.Errorf("no line has %q:\n%s", parts, logged)
	}
}

func TestTheUserSelectsTheEtcdOnEveryRouter(t *testing.T) {
	s := openTenants(t)
	token, secret := access.NewToken("ci")
	s.editUser("wiki", func(u *pdpb.User) { u.Tokens = append(u.Tokens, secret) })
	byToken, err := s.login("wiki", token)
	s.must(err)
	other := servePort(t, s.Cluster, router.Config{Placement: livetest.FixedPolicy{Placement: routertest.Placement{Cluster: s.Cluster}, Policy: s.policy}})
	for ticket, want := range map[string]uint64{s.ticket("admin"): 7, s.ticket("shop"): 8, s.ticket("wiki"): 9, byToken: 9, token: 9} {
		s.wantEtcd(s.with(ticket), want)
		other.wantEtcd(s.with(ticket), want)
	}
	s.wantAudited(`"user":"shop"`, `"listener":"etcd"`, `"action":"authenticate"`, `"outcome":"done"`)
	s.wantAudited(`"user":"wiki"`, `"token_name":"ci"`, `"action":"authenticate"`)

	_, err = s.kv.Put(s.with(s.ticket("shop")), &pb.PutRequest{Key: []byte("k")})
	s.must(err)
	if all, err := s.kv.Range(s.with(token), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}); err != nil || all.Count != 0 {
		t.Errorf("the other tenant sees %v, %v", all, err)
	}
	if status, err := pb.NewAuthClient(s.conn).AuthStatus(s.with(token), &pb.AuthStatusRequest{}); !status.GetEnabled() {
		t.Errorf("authentication is %v, %v", status, err)
	}
}

func TestWrongCredentialsGetEtcdsErrors(t *testing.T) {
	s := openTenants(t)
	ticket := s.ticket("shop")
	for _, wrong := range [][2]string{{"shop", "wiki"}, {"shop", ""}, {"", ""}, {"shop", ticket}} {
		s.wantError(rpctypes.ErrGRPCAuthFailed)(s.login(wrong[0], wrong[1]))
	}
	s.wantAudited(`"user":"shop"`, `"action":"authenticate"`, `"outcome":"refused"`)
	s.wantError(rpctypes.ErrGRPCUserEmpty)(s.etcdOf(t.Context()))
	for _, wrong := range []string{"shop", "fromEtcd.12", ticket[1:], strings.TrimSuffix(ticket, "shop") + "wiki"} {
		s.wantError(rpctypes.ErrGRPCInvalidAuthToken)(s.etcdOf(s.with(wrong)))
	}
	s.wantAudited(`"action":"range"`, `"outcome":"refused"`)

	// A ticket is for this port alone.
	s.wantEtcd(s.with(ticket), 8)
	basic := metadata.AppendToOutgoingContext(t.Context(), "authorization", access.Credentials{User: "shop", Secret: ticket}.Header())
	_, err := s.KV.Get(basic, &kvpb.GetRequest{Key: []byte("k")})
	s.wantStatus(err, codes.Unauthenticated, "authentication failed")
}

func TestATicketLastsAsLongAsItsCredential(t *testing.T) {
	s := openTenants(t)
	ticket := s.with(s.ticket("shop"))
	s.editUser("shop", func(u *pdpb.User) { u.Passwords = append(password("next"), u.Passwords...) })
	hashes := s.Metric(t, "miruvor_router_password_hashes_total")
	s.wantEtcd(ticket, 8)
	s.ticket("shop")
	if now := s.Metric(t, "miruvor_router_password_hashes_total"); now != hashes {
		t.Errorf("a ticket and a repeated login have cost %v hashes", now-hashes)
	}
	before := s.policy
	for _, change := range []func(*pdpb.AccessPolicy){
		func(p *pdpb.AccessPolicy) { p.Users[1].Passwords = p.Users[1].Passwords[:1] },
		func(p *pdpb.AccessPolicy) { p.Users[1].Disabled = true },
		func(p *pdpb.AccessPolicy) { p.Users = p.Users[:1] },
		func(p *pdpb.AccessPolicy) { p.Users, p.Enabled = nil, false },
		func(p *pdpb.AccessPolicy) { p.WatchKey = []byte("of another cluster") },
	} {
		s.policy = before
		s.edit(change)
		s.wantError(rpctypes.ErrGRPCInvalidAuthToken)(s.etcdOf(ticket))
	}
}

func TestTheUserSelectsTheEtcdWhileAuthenticationIsOff(t *testing.T) {
	s := openTenants(t)
	s.edit(func(p *pdpb.AccessPolicy) { p.Enabled = false })
	s.wantEtcd(t.Context(), 7)
	s.wantEtcd(s.with(s.ticket("wiki")), 9)
	s.wantError(rpctypes.ErrGRPCAuthNotEnabled)(s.login("admin", "admin"))
	s.wantError(rpctypes.ErrGRPCAuthFailed)(s.login("wiki", "wrong"))
	_, err := s.kv.Put(s.with(s.ticket("clerk")), &pb.PutRequest{Key: []byte("beyond its grants")})
	s.must(err)

	// Tenants need no default etcd, and Patroni still finds the members.
	s.edit(func(p *pdpb.AccessPolicy) { p.Namespaces = p.Namespaces[1:] })
	s.wantEtcd(s.with(s.ticket("wiki")), 9)
	for path, method := range map[string]string{"/v3/cluster/member/list": http.MethodPost, "/readyz": http.MethodGet} {
		if code, page := s.http(method, path, ""); code != http.StatusOK {
			t.Errorf("%s gets %d %s", path, code, page)
		}
	}
}

func TestTheUserOfARemovedEtcdDoesNotReachTheDefault(t *testing.T) {
	s := openTenants(t)
	ticket := s.with(s.ticket("wiki"))
	for _, enabled := range []bool{true, false} {
		s.edit(func(p *pdpb.AccessPolicy) { p.Enabled, access.Find(p.Namespaces, "wiki").Removing = enabled, true })
		_, err := pb.NewLeaseClient(s.conn).LeaseGrant(ticket, &pb.LeaseGrantRequest{TTL: 60})
		s.wantStatus(err, codes.PermissionDenied, "being removed")
	}
}

func TestACertificateSelectsTheEtcdForGRPCAndJSON(t *testing.T) {
	authority, s := tlstest.NewAuthority(t), openTenants(t)
	s.port = servePort(t, s.Cluster, router.Config{
		Placement: livetest.FixedPolicy{Placement: routertest.Placement{Cluster: s.Cluster}, Policy: s.policy}, TLS: authority.Node(t), AuditLog: s.auditLog,
	})
	// The member list needs no store, which this router could reach only with TLS.
	members := func(ctx context.Context, files tlsconfig.Files) (uint64, error) {
		list, err := pb.NewClusterClient(s.dial(files)).MemberList(ctx, &pb.MemberListRequest{})
		return list.GetHeader().GetClusterId(), err
	}
	shop := authority.Client(t, "shop")
	s.conn = s.dial(shop)
	for want, ctx := range map[uint64]context.Context{8: t.Context(), 9: s.with(s.ticket("wiki"))} {
		if got, err := members(ctx, shop); got != want {
			t.Errorf("the call reaches etcd %d, want %d: %v", got, want, err)
		}
	}
	s.wantAudited(`"user":"shop"`, `"action":"authenticate"`, "by certificate")
	s.wantError(rpctypes.ErrGRPCInvalidAuthToken)(members(s.with("wrong"), shop))
	s.wantError(rpctypes.ErrGRPCUserEmpty)(members(t.Context(), authority.Client(t, "stranger")))
	s.wantError(rpctypes.ErrGRPCUserEmpty)(members(t.Context(), authority.Node(t)))

	config, err := authority.Client(t, "wiki").ClientConfig()
	s.must(err)
	conn, err := tls.Dial("tcp", s.Router.EtcdAddr(), config)
	s.must(err)
	defer conn.Close()
	_, err = io.WriteString(conn, "POST /v3/cluster/member/list HTTP/1.0\r\n\r\n")
	s.must(err)
	if page, _ := io.ReadAll(conn); !strings.Contains(strings.ReplaceAll(string(page), " ", ""), `"cluster_id":"9"`) {
		t.Errorf("JSON gets %s", page)
	}
}

func TestAGuestLearnsOnlyTheVersionAndThisRouter(t *testing.T) {
	s := openTenants(t)
	for path := range strings.FieldsSeq("kv/range kv/put watch lease/leases lease/keepalive lock/lock election/observe maintenance/status " +
		"maintenance/alarm maintenance/snapshot auth/user/list") {
		if code, page := s.http(http.MethodPost, "/v3/"+path, ""); code != http.StatusBadRequest || !strings.Contains(page, "user name is empty") {
			t.Errorf("%s gets %d %s", path, code, page)
		}
	}
	s.wantError(rpctypes.ErrGRPCUserEmpty)(pb.NewClusterClient(s.conn).MemberList(t.Context(), &pb.MemberListRequest{}))
	_, page := s.http(http.MethodPost, "/v3/cluster/member/list", "{}", "Authorization", "outdated")
	if !strings.Contains(page, s.Router.EtcdAddr()) || strings.Contains(page, "cluster_id") {
		t.Errorf("the members are %s", page)
	}
	for _, path := range []string{"/version", "/health", "/livez", "/readyz"} {
		if code, page := s.http(http.MethodGet, path, ""); code != http.StatusOK {
			t.Errorf("%s gets %d %s", path, code, page)
		}
	}
	if _, page := s.http(http.MethodPost, "/v3/auth/authenticate", strings.Repeat(" ", 10_000)); !strings.Contains(page, "too large") {
		t.Errorf("a long login gets %s", page)
	}
}

func TestJSONAndLocksKeepTheIdentity(t *testing.T) {
	s := openTenants(t)
	_, page := s.http(http.MethodPost, "/v3/auth/authenticate", `{"name":"clerk","password":"clerk"}`)
	var login struct{ Token string }
	s.must(json.Unmarshal([]byte(page), &login))
	for _, step := range []struct {
		path, body string
		code       int
	}{
		{"lease/grant", `{"TTL":900,"ID":5}`, http.StatusOK},
		{"lock/lock", `{"name":"YS9s","lease":5}`, http.StatusOK},        // a/l
		{"lock/lock", `{"name":"Yi9s","lease":5}`, http.StatusForbidden}, // b/l
		{"election/campaign", `{"name":"YS9l","lease":5}`, http.StatusOK},
		{"election/campaign", `{"name":"Yi9s","lease":5}`, http.StatusForbidden},
		{"election/leader", `{"name":"Yi9s"}`, http.StatusForbidden},
	} {
		if code, page := s.http(http.MethodPost, "/v3/"+step.path, step.body, "Authorization", login.Token); code != step.code {
			t.Errorf("%s %s gets %d %s", step.path, step.body, code, page)
		}
	}
	if got, err := s.client("shop", "shop").Get(t.Context(), "", clientv3.WithPrefix()); err != nil || got.Count != 2 {
		t.Errorf("the etcd has %v, %v", got, err)
	}
}

// next returns the next key that a watch reports, or the error that has ended it.
func next(w clientv3.WatchChan) (string, error) {
	r := <-w
	if len(r.Events) == 0 {
		return "", r.Err()
	}
	return string(r.Events[0].Kv.Key), nil
}

func (p *port) watching(c *clientv3.Client, prefix string) clientv3.WatchChan {
	p.t.Helper()
	w := c.Watch(p.t.Context(), prefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	_, err := next(w)
	p.must(err)
	return w
}

func TestEtcdsClientLogsInAgainByItself(t *testing.T) {
	s := openTenants(t)
	s.edit(func(p *pdpb.AccessPolicy) { p.Enabled = false })
	c := s.client("admin", "admin")
	w := s.watching(c, "k")
	for _, change := range []func(*pdpb.AccessPolicy){
		func(p *pdpb.AccessPolicy) { p.Enabled = true },
		func(p *pdpb.AccessPolicy) { p.Users[0].Passwords = password("admin") },
	} {
		s.edit(change)
		_, err := c.Put(t.Context(), "k", "v")
		s.must(err)
		if key, err := next(w); key != "k" {
			t.Fatalf("the watch ends with %v", err)
		}
	}
}

func TestARevokedGrantEndsOnlyItsWatches(t *testing.T) {
	s := openTenants(t)
	owner, clerk := s.client("shop", "shop"), s.client("clerk", "clerk")
	kept, lost := s.watching(clerk, "a/"), s.watching(clerk, "r/")
	s.editUser("clerk", func(u *pdpb.User) { u.Grants = u.Grants[:2] })
	for _, key := range []string{"r/1", "a/1"} {
		_, err := owner.Put(t.Context(), key, "v")
		s.must(err)
	}
	if key, err := next(lost); err == nil || !strings.Contains(err.Error(), "etcdserver: permission denied") {
		t.Errorf("the watch without a grant gets %q, %v", key, err)
	}
	if key, err := next(kept); key != "a/1" {
		t.Errorf("the other watch gets %q, %v", key, err)
	}
	s.wantAudited(`"user":"clerk"`, `"action":"watch"`, `"outcome":"refused"`)
}

func TestARevokedCredentialEndsAnIdleWatch(t *testing.T) {
	s := openTenants(t)
	w := s.watching(s.client("shop", "shop"), "k")
	s.editUser("shop", func(u *pdpb.User) { u.Passwords = password("another") })
	s.wantError(rpctypes.ErrGRPCAuthFailed)(next(w))
}

func TestARevokedGrantAndAnExpiredTokenEndIdleStreams(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := openTenants(t)
		token, secret := access.NewToken("short")
		expiry := time.Now().Add(time.Minute)
		secret.ExpiresAtMs = expiry.UnixMilli()
		s.editUser("shop", func(u *pdpb.User) { u.Tokens = append(u.Tokens, secret) })
		ticket, err := s.login("shop", token)
		s.must(err)
		expiring, revoked := s.watchAs(s.with(ticket), s.conn, "k"), s.watchAs(s.with(s.ticket("clerk")), s.conn, "r/")
		s.editUser("clerk", func(u *pdpb.User) { u.Grants = nil })
		_, err = revoked.Recv()
		s.wantStatus(err, codes.Unavailable, "permission denied")
		_, err = expiring.Recv()
		s.wantStatus(err, codes.Unavailable, "invalid auth token")
		if off := time.Since(expiry); off.Abs() > time.Second {
			t.Errorf("the watch ends %v after its token", off)
		}
	})
}
