package pd

import (
	"context"
	"log/slog"
	"net"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/diagpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// protected configures a cluster whose administrator has the password "admin-secret", in a
// read-only file as Kubernetes mounts it.
func protected(t *testing.T) Config {
	dir := t.TempDir()
	os.WriteFile(filepath.Join(dir, "..data"), []byte("admin-secret"), 0o440)
	os.Symlink("..data", filepath.Join(dir, "password"))
	return Config{AdminPasswordFile: filepath.Join(dir, "password"), AuditLog: filepath.Join(dir, "audit"), iterations: 1}
}

func openAs(t *testing.T, addr string, files tlsconfig.Files, user, secret string) *client.Client {
	creds, err := files.Client()
	if err != nil {
		t.Fatal(err)
	}
	c, _ := client.Open([]string{addr}, client.Options{Credentials: creds, User: user, Secret: secret, CallTimeout: time.Minute})
	t.Cleanup(func() { c.Close() })
	return c
}

func addUser(name string, roles ...string) func(*pdpb.AccessPolicy) error {
	return func(p *pdpb.AccessPolicy) error {
		secret, err := access.HashPassword(name+"-secret", 1)
		p.Users = append(p.Users, &pdpb.User{Name: name, Roles: roles, Passwords: []*pdpb.Secret{secret}})
		return err
	}
}

func editAccess(t *testing.T, c *client.Client, edit func(*pdpb.AccessPolicy) error) {
	t.Helper()
	if _, err := c.EditAccess(slowCall(t), edit); err != nil {
		t.Error(err)
	}
}

// slowCall outlasts the client's default timeout on a busy machine.
func slowCall(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// admitted sends an empty request, and reports whether it reached its handler.
func admitted(ctx context.Context, conn *grpc.ClientConn, method string) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	newRequest, newResponse, _ := client.Messages(method)
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
	if err == nil {
		stream.SendMsg(newRequest())
		err = stream.RecvMsg(newResponse())
	}
	s := status.Convert(err)
	return s.Code() != codes.Unauthenticated && s.Code() != codes.PermissionDenied && !strings.Contains(s.Message(), "node certificate")
}

func TestEveryCallIsAuthorizedAtTheLeaderAndThroughAFollower(t *testing.T) {
	ca, config := tlstest.NewAuthority(t), protected(t)
	node, none := ca.Node(t), ca.Anonymous()
	config.TLS = node
	config.TLS.RequireRole, config.TLS.ClientCertOptional = true, true
	leader, follower, _ := pair(t, config)
	admin := openAs(t, leader.Addr(), none, "admin", "admin-secret")
	editAccess(t, admin, addUser("ann"))
	editAccess(t, admin, addUser("ops", access.RoleMonitor))

	const (
		internal = " Register Heartbeat WatchRoutes AttachRouter OfferRecords AnswerKeptCall ReplaceStore CheckRebuilt"
		view     = " WhoAmI ListNamespaces ClusterStatus ListStores ListShards PlanBalance ListOperators ListEvents ListSchedulers Why GetConfig"
	)
	basic := func(user, password string) []string {
		return []string{client.AuthorizationKey, dial.Header(user, password, "")}
	}
	refusals := 0
	for name, c := range map[string]struct {
		files        tlsconfig.Files
		headers      []string
		only, allBut string
	}{
		"no credentials":              {files: none},
		"wrong password":              {files: node, headers: basic("admin", "ann-secret"), only: internal},
		"unknown certificate":         {files: ca.Client(t, "bob")},
		"user":                        {files: none, headers: basic("ann", "ann-secret"), only: "WhoAmI ListNamespaces SetPassword"},
		"monitor's certificate":       {files: ca.Client(t, "ops"), only: view},
		"administrator":               {files: none, headers: basic("admin", "admin-secret"), allBut: internal + " RecoverDrivers"},
		"node":                        {files: node, allBut: "SetPassword"},
		"router for a user":           {files: node, headers: []string{client.UserKey, "ann"}, only: "WhoAmI ListNamespaces" + internal},
		"router for no user":          {files: node, headers: []string{client.UserKey, ""}, only: internal},
		"client that names a user":    {files: none, headers: []string{client.UserKey, tlsconfig.NodeName}},
		"client that has an origin":   {files: none, headers: []string{client.ForwardedByKey, "c", client.OriginKey, `{"node":true,"trusted":true}`}},
		"forwarded without an origin": {files: node, headers: []string{client.ForwardedByKey, "c"}},
	} {
		ctx := metadata.AppendToOutgoingContext(t.Context(), c.headers...)
		for _, driver := range []*process{leader, follower} {
			if driver == follower && slices.Contains(c.headers, client.ForwardedByKey) {
				continue // gets a leader hint
			}
			creds, _ := c.files.Client()
			conn, _ := grpc.NewClient(driver.Addr(), grpc.WithTransportCredentials(creds))
			for _, method := range ownMethods(leader) {
				listed := slices.Contains(strings.Fields(c.only+c.allBut), path.Base(method))
				want := path.Base(method) == "Discover" || listed == (c.allBut == "")
				if admitted(ctx, conn, method) != want {
					t.Errorf("%s at %s: %s is admitted: %v", name, driver.config.Name, method, !want)
				}
				if !want {
					refusals++
				}
			}
			conn.Close()
		}
	}
	text, _ := os.ReadFile(config.AuditLog)
	audit := string(text)
	if got := strings.Count(audit, `"outcome":"refused"`); got != refusals {
		t.Errorf("%d audit lines for %d refusals", got, refusals)
	}
	if strings.Contains(audit, "-secret") || !strings.Contains(audit, "add user ann") || !strings.Contains(audit, `"action":"RaiseLevel","outcome":"done"`) ||
		!strings.Contains(audit, `"action":"SplitShard","outcome":"failed"`) {
		t.Errorf("the audit log has a password, or lacks an action:\n%s", audit)
	}
}

func ownMethods(p *process) (methods []string) {
	for service, info := range p.grpc.GetServiceInfo() {
		for _, m := range info.Methods {
			if !strings.HasPrefix(service, "grpc.") && service != diagpb.Diagnostics_ServiceDesc.ServiceName { // it knows no users
				methods = append(methods, "/"+service+"/"+m.Name)
			}
		}
	}
	return methods
}

func TestWithoutRolesOnlyLocalCallersAreTrusted(t *testing.T) {
	for _, c := range []struct {
		ip             string
		insecure, want bool
	}{{"127.0.0.1", false, true}, {"192.0.2.1", false, false}, {"192.0.2.1", true, true}} {
		s := &Server{config: Config{Insecure: c.insecure}}
		o := s.originOf(peer.NewContext(t.Context(), &peer.Peer{Addr: &net.TCPAddr{IP: net.ParseIP(c.ip)}}))
		current := term{view: cluster.New(1, &pdpb.ClusterSettings{}, 1, time.Now()), log: slog.New(slog.DiscardHandler)}
		current.policy.Store(access.Compile(&pdpb.AccessPolicy{Users: []*pdpb.User{{Name: "ann"}}}))
		update, _ := (&accessFeed{router: callingRouter{checksUsers: true, newest: level.Newest}, trusted: o.Trusted}).complete(&current, nil)
		if refused := current.view.Inspect(time.Now()).RefusedRouters(); (len(refused) == 0) != c.want {
			t.Errorf("%+v: health shows %v", c, refused)
		}
		if got := len(update.Access.Users) > 0; got != c.want || update.Access.UsersWithheld == got {
			t.Errorf("%+v: gets the users: %v", c, got)
		}
	}
}

func TestAnOpenDriverWithOptionalCertificatesRefusesStrangers(t *testing.T) {
	const afar = "192.0.2.1:1"
	for name, c := range map[string]struct {
		sender            principal
		insecure, refused bool
	}{
		"another machine":   {sender: principal{Origin: client.Origin{Remote: afar}}, refused: true},
		"a trusted network": {sender: principal{Origin: client.Origin{Remote: afar}}, insecure: true},
		"loopback":          {sender: principal{Origin: client.Origin{Remote: "127.0.0.1:1"}}},
		"a certificate":     {sender: principal{Origin: client.Origin{Remote: afar, Certificate: []byte{1}}}},
		"a router":          {sender: principal{Origin: client.Origin{Remote: afar, Trusted: true}}},
		"a password":        {sender: principal{Origin: client.Origin{Remote: afar}, identity: access.Identity{Method: access.ByPassword}}},
	} {
		s := &Server{config: Config{Insecure: c.insecure}}
		s.config.TLS.ClientCertOptional = true
		if got := s.isStranger(c.sender, nil); got != c.refused {
			t.Errorf("%s: refused is %v", name, got)
		}
	}
}

func TestClientsCannotFillTheMemoryOfADriverOrItsRouteUpdates(t *testing.T) {
	ca, config := tlstest.NewAuthority(t), protected(t)
	config.TLS = ca.Node(t)
	config.TLS.RequireRole, config.TLS.ClientCertOptional = true, true
	leader, _, _ := pair(t, config)
	editAccess(t, openAs(t, leader.Addr(), ca.Anonymous(), "admin", "admin-secret"), addUser("ann"))

	secret, _ := access.HashPassword("new", 1)
	secret.ProtoReflect().SetUnknown(protowire.AppendBytes(protowire.AppendTag(nil, 1000, protowire.BytesType), make([]byte, 2<<20)))
	if _, err := openAs(t, leader.Addr(), ca.Anonymous(), "ann", "ann-secret").SetPassword(slowCall(t), secret); err != nil {
		t.Fatal(err)
	}
	if size := proto.Size(leader.leading().policy.Load().Record()); size > 1<<10 {
		t.Errorf("routers get a policy of %d bytes", size)
	}

	creds, _ := ca.Anonymous().Client()
	conn, _ := grpc.NewClient(leader.Addr(), grpc.WithTransportCredentials(creds))
	defer conn.Close()
	_, err := pdpb.NewAccessClient(conn).SetAccess(slowCall(t), &pdpb.SetAccessRequest{Policy: &pdpb.AccessPolicy{Users: make([]*pdpb.User, 100_000)}})
	if status.Code(err) != codes.InvalidArgument {
		t.Errorf("100,000 users were decoded: %v", err)
	}
}
