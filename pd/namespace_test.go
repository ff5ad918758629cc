package pd

import (
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// startAt starts a protected cluster whose one store supports a level.
// startProtected runs a cluster of one store that requires authentication.
func startProtected(t *testing.T) (p *process, admin *client.Client) {
	config := protected(t)
	config.Shards, config.InitialStores = 1, 1
	p = startOn(t, member.Client(t), config)
	startStore(t, []string{p.Addr()}, "dir")
	admin = openAs(t, p.Addr(), tlsconfig.Files{}, "admin", "admin-secret")
	waitRunning(t, admin, 1)
	return p, admin
}

// addTenant adds the namespaces shop and wiki, and the user ann, who has every role in shop.
func addTenant(p *pdpb.AccessPolicy) error {
	p.Namespaces = []*pdpb.Namespace{{Name: "shop", Id: 1}, {Name: "wiki", Id: 2}}
	err := addUser("ann", access.RoleAdmin, access.RoleMonitor)(p)
	access.Find(p.Users, "ann").Namespace = "shop"
	return err
}

func TestAUserOfANamespaceCannotAdministerAnOpenCluster(t *testing.T) {
	t.Parallel()
	p, admin := startProtected(t)
	editAccess(t, admin, addTenant)
	editAccess(t, admin, setEnabled(false))
	conn, _ := grpc.NewClient(p.Addr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	defer conn.Close()
	for _, password := range []string{"ann-secret", "her former one"} {
		ctx := metadata.AppendToOutgoingContext(t.Context(), client.AuthorizationKey, dial.Header("ann", password, ""))
		for _, method := range ownMethods(p) {
			if audience := client.AudienceOf(method); audience == client.ForAdministrators || audience == client.ForMonitors {
				if want := audience == client.ForMonitors; admitted(ctx, conn, method) != want {
					t.Errorf("%s is admitted: %v", method, !want)
				}
			}
		}
	}
}

func TestAUserOfANamespaceLearnsNothingOfTheCluster(t *testing.T) {
	t.Parallel()
	p, admin := startProtected(t)
	editAccess(t, admin, addTenant)
	conn, _ := grpc.NewClient(p.Addr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	defer conn.Close()
	ctx := metadata.AppendToOutgoingContext(t.Context(), client.AuthorizationKey, dial.Header("ann", "ann-secret", ""))
	for _, method := range ownMethods(p) {
		if client.AudienceOf(method) == client.ForProcesses {
			continue // without TLS, every caller on this machine counts as a process
		}
		if want := strings.Contains(" Discover WhoAmI SetPassword ListNamespaces ", " "+path.Base(method)+" "); admitted(ctx, conn, method) != want {
			t.Errorf("%s is admitted: %v", method, !want)
		}
	}
	listed, err := openAs(t, p.Addr(), tlsconfig.Files{}, "ann", "ann-secret").ListNamespaces(slowCall(t))
	if err != nil || len(listed.Namespaces) != 1 || listed.Namespaces[0].Namespace.Name != "shop" || listed.Namespaces[0].Shard != 1 {
		t.Errorf("ann sees %v, %v", listed, err)
	}
}

func TestAnOlderToolCannotFreeAUserOfANamespace(t *testing.T) {
	t.Parallel()
	p, admin := startProtected(t)
	editAccess(t, admin, addTenant)

	conn, _ := grpc.NewClient(p.Addr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	defer conn.Close()
	old := pdpb.NewAccessClient(conn)
	ctx := metadata.AppendToOutgoingContext(slowCall(t), client.AuthorizationKey, dial.Header("admin", "admin-secret", ""))
	_, err := old.ExportAccess(ctx, &pdpb.ExportAccessRequest{})
	wantError(t, err, "upgrade miructl")
	policy, _ := admin.GetAccess(slowCall(t))
	policy.Namespaces, policy.Keyspaces, access.Find(policy.Users, "ann").Namespace = nil, 0, ""
	_, err = old.SetAccess(ctx, &pdpb.SetAccessRequest{Policy: policy, KnowsStorageQuotas: true})
	wantError(t, err, "upgrade miructl")
	if stored := p.leading().policy.Load(); stored.User("ann").Namespace() == nil || !stored.HasKeyspaces() {
		t.Errorf("an older tool has left %v", stored.Record())
	}
}

func TestTheKeyOfResumeTokensIsSecretAndNeverChanges(t *testing.T) {
	t.Parallel()
	p, admin := startProtected(t)
	editAccess(t, admin, addTenant)
	key := string(p.leading().policy.Load().Record().WatchKey)
	editAccess(t, admin, func(next *pdpb.AccessPolicy) error {
		if len(next.WatchKey) > 0 {
			t.Error("GetAccess returns the key")
		}
		next.WatchKey = []byte("chosen")
		return addUser("bob")(next)
	})
	if now := string(p.leading().policy.Load().Record().WatchKey); key == "" || now != key {
		t.Errorf("the key was %q, and is %q", key, now)
	}
	if exported, err := admin.ExportAccess(slowCall(t)); err != nil || len(exported.WatchKey) > 0 {
		t.Errorf("the export is %v, %v", exported, err)
	}
}

func TestANamespaceEndsOnlyByItsRemoval(t *testing.T) {
	t.Parallel()
	_, admin := startProtected(t)
	editAccess(t, admin, addTenant)
	editAccess(t, admin, func(p *pdpb.AccessPolicy) error {
		p.Namespaces[1].Removing = true
		return nil
	})
	for want, edit := range map[string]func(*pdpb.AccessPolicy){
		"its keys would stay":   func(p *pdpb.AccessPolicy) { p.Namespaces = p.Namespaces[1:] },
		"layout":                func(p *pdpb.AccessPolicy) { p.Namespaces[0].Spread = true },
		"has lost keys":         func(p *pdpb.AccessPolicy) { p.Namespaces[1].Removing = false },
		`"shop" does not exist`: func(p *pdpb.AccessPolicy) { p.Namespaces[0].Removing = true },
		"not a valid name":      func(p *pdpb.AccessPolicy) { p.Namespaces = append(p.Namespaces, &pdpb.Namespace{Name: "a}", Id: 3}) },
		"unique id":             func(p *pdpb.AccessPolicy) { p.Namespaces = append(p.Namespaces, &pdpb.Namespace{Name: "a", Id: 1}) },
		"have no administrator": func(p *pdpb.AccessPolicy) { p.Users[0].Namespace = "shop" },
	} {
		_, err := admin.EditAccess(slowCall(t), func(p *pdpb.AccessPolicy) error {
			edit(p)
			return nil
		})
		wantError(t, err, want)
	}
}

func TestAnUpgradedClusterGetsNamespacesWhenTheirPrefixesAreFree(t *testing.T) {
	t.Parallel()
	c := stopAt(t, level.First)
	c.put("/miruvor/access", `{"users":[{"name":"admin","roles":["admin"]}]}`)
	p := c.start(noWait)
	waittest.UntilNil(t, "a store is served", func() error { return heartbeat(t, p, c.stores[0]) })
	admin := open(t, p.Addr())
	refusedWith := func(text string) func() bool {
		return func() bool {
			_, err := admin.EditAccess(slowCall(t), addTenant)
			if err == nil {
				t.Fatalf("the namespaces were created, want %q", text)
			}
			return strings.Contains(err.Error(), text)
		}
	}
	waittest.Until(t, "a router is asked for", refusedWith("no router has checked"))

	var free atomic.Bool
	go open(t, p.Addr()).ReportRouter(t.Context(), &pdpb.RouterReport{NewestLevel: uint32(level.Newest)}, func() (*pdpb.RouterState, <-chan struct{}) {
		if free.Load() {
			return &pdpb.RouterState{KeyspacesFree: true}, nil
		}
		return &pdpb.RouterState{KeyspacesBlockedBy: []byte("__db:old")}, nil
	})
	waittest.Until(t, "the key is named", refusedWith(`"__db:old"`))
	blocked := func(f *pdpb.Finding) bool { return f.Kind == pdpb.NoticeKeyspacesBlocked }
	if status, err := admin.ClusterStatus(slowCall(t)); err != nil || !slices.ContainsFunc(status.Notices, blocked) {
		t.Errorf("the notices are %v, %v", status.GetNotices(), err)
	}
	free.Store(true)
	waittest.UntilNil(t, "the namespaces are created", func() error {
		_, err := admin.EditAccess(slowCall(t), addTenant)
		return err
	})
}
