package router_test

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/ident"
	plans "github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/diagpb"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// These tests run over all protocols, so that a new one cannot lack what the others have.

// portScene is a router with one protocol's port open, and the namespace shop.
type portScene struct {
	*livetest.Fixture
	driver

	t        *testing.T
	protocol *protocol.Protocol
	auditLog string
	// These are the tokens of a user who may do everything in shop, of one who may only read there, and of an administrator.
	owner, reader, admin string
}

type portOptions struct {
	quota      *pdpb.Quota // of shop
	maxClients int
	// ceiling gives the router its memory accounts. The test then runs in real time, because the ceiling follows the collector.
	ceiling bool
	// onlyWithKeys leaves out the protocols that have no keys.
	onlyWithKeys bool
}

func forEachProtocol(t *testing.T, o portOptions, test func(t *testing.T, s *portScene)) {
	if !slices.Equal(router.Protocols(), protocol.All) {
		t.Fatal("protocol.All and the rows of ports.go differ")
	}
	for _, p := range protocol.All {
		if o.onlyWithKeys && p.Selects == protocol.NoKeys {
			continue
		}
		t.Run(p.Name, func(t *testing.T) {
			if o.ceiling {
				test(t, openPort(t, p, o))
				return
			}
			waittest.InVirtualTime(t, func(t *testing.T) { test(t, openPort(t, p, o)) })
		})
	}
}

func openPort(t *testing.T, p *protocol.Protocol, o portOptions) *portScene {
	s := &portScene{t: t, protocol: p, driver: drivers[p], auditLog: filepath.Join(t.TempDir(), "audit")}
	if s.connect == nil {
		t.Fatalf("%s has no driver: add one to protocols_drivers_test.go", p.Name)
	}
	user := func(token *string, u *pdpb.User) *pdpb.User {
		u.Tokens = make([]*pdpb.Secret, 1)
		*token, u.Tokens[0] = access.NewToken("t")
		return u
	}
	policy := &pdpb.AccessPolicy{
		Enabled: true, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED,
		Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 1, Etcd: true, Quota: o.quota}, {Name: "wiki", Id: 2}},
		Users: []*pdpb.User{
			user(&s.owner, &pdpb.User{Name: "owner", Namespace: "shop", Roles: []string{access.RoleAdmin}}),
			user(&s.reader, &pdpb.User{Name: "reader", Namespace: "shop", Grants: []*pdpb.Grant{{Read: true}}}),
			user(&s.admin, &pdpb.User{Name: "admin", Roles: []string{access.RoleAdmin}}),
		},
	}
	c := configOf(t,
		"--audit-log", s.auditLog, "--default-timeout", "1h", "--"+p.AddrFlag, "127.0.0.1:0", "--"+p.ClientsFlag, fmt.Sprint(cmp.Or(o.maxClients, 100)))
	if o.ceiling {
		c.DivideMemory(512 * plans.MiB)
	}
	s.Fixture = &livetest.Fixture{Cluster: routertest.New(t, 3, 1)}
	c.Placement = livetest.FixedPolicy{Placement: routertest.Placement{Cluster: s.Cluster}, Policy: policy}
	s.Serve(t, c)
	waittest.Until(t, "the router is ready", func() bool { return s.Router.Ready() == nil })
	if _, err := s.KV.SetEtcd(withToken(t, s.admin), &kvpb.SetEtcdRequest{Namespace: "shop", Create: true}); err != nil {
		t.Fatal(err)
	}
	return s
}

// configOf returns the configuration of a router that is started with these arguments.
func configOf(t *testing.T, arguments ...string) (c router.Config) {
	flags := pflag.NewFlagSet("router", pflag.ContinueOnError)
	router.Daemon(&c).Flags(flags)
	if err := flags.Parse(arguments); err != nil {
		t.Fatal(err)
	}
	return c
}

func (s *portScene) as(token string) protocolClient {
	return s.connect(s.t, s.Router.AddrOf(s.protocol), token)
}

// isAudited reports whether one line of the audit log has all the given parts.
func (s *portScene) isAudited(parts ...string) bool {
	logged, _ := os.ReadFile(s.auditLog)
	return slices.ContainsFunc(strings.Split(string(logged), "\n"), func(line string) bool {
		return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(line, part) })
	})
}

// wantRefusal checks that a call has failed, and that the metrics and the audit log have its cause and protocol.
func (s *portScene) wantRefusal(err error, cause string, parts ...string) {
	s.t.Helper()
	counted := s.Metric(s.t, `miruvor_router_access_refusals_total{cause="`+cause+`"}`) > 0
	audited := s.isAudited(append(parts, `"listener":"`+s.protocol.Name+`"`, `"outcome":"refused"`)...)
	if err == nil || !counted || !audited {
		s.t.Errorf("want a refusal for %s, got %v; counted: %v, audited: %v", cause, err, counted, audited)
	}
}

func (s *portScene) keysOutsideShop() map[string]string {
	stream, err := s.KV.Scan(withToken(s.t, s.admin), &kvpb.ScanRequest{})
	if err != nil {
		s.t.Fatal(err)
	}
	all := map[string]string{}
	for page, err := stream.Recv(); err == nil; page, err = stream.Recv() {
		for _, r := range page.Records {
			if !strings.HasPrefix(string(r.Key), "{__ns:shop__}") {
				all[string(r.Key)] = string(r.Value)
			}
		}
	}
	return all
}

func TestEveryProtocolKeepsAClientInItsNamespace(t *testing.T) {
	forEachProtocol(t, portOptions{onlyWithKeys: true}, func(t *testing.T, s *portScene) {
		secrets := map[string]string{"k": "secret", "__db:3__:k": "secret", "{__ns:wiki__}0:k": "secret", otherLayoutKey: "secret"}
		for key, value := range secrets {
			if _, err := s.KV.Put(withToken(t, s.admin), &kvpb.PutRequest{Key: []byte(key), Value: []byte(value)}); err != nil {
				t.Fatal(err)
			}
		}
		c := s.as(s.owner)
		for key := range secrets {
			if got, _ := c.get(key); got != "" {
				t.Errorf("the client reads %q as %s", got, key)
			}
			c.put(key, "own") // it may be refused
		}
		if got, err := c.get("k"); got != "own" {
			t.Errorf("the client reads its own key as %q, %v", got, err)
		}
		if got := s.keysOutsideShop(); !maps.Equal(got, secrets) {
			t.Errorf("the keys outside the namespace are now %v", got)
		}
	})
}

func TestEveryProtocolRefusesAndAuditsWrongCredentials(t *testing.T) {
	forEachProtocol(t, portOptions{}, func(t *testing.T, s *portScene) {
		unknown, _ := access.NewToken("t")
		_, err := s.as(unknown).get("k")
		s.wantRefusal(err, "credentials")
		if _, err := s.as("").get("k"); err == nil {
			t.Error("a client without credentials is served")
		}
	})
}

func TestEveryProtocolRefusesAndAuditsAWriteWithoutTheRight(t *testing.T) {
	forEachProtocol(t, portOptions{onlyWithKeys: true}, func(t *testing.T, s *portScene) {
		c := s.as(s.reader)
		s.wantRefusal(c.put("k", "v"), "rights", `"user":"reader"`)
		if got, err := c.get("k"); got != "" || err != nil {
			t.Errorf("the reader gets %q, %v", got, err)
		}
	})
}

func TestEveryProtocolObeysTheQuotasOfRates(t *testing.T) {
	for name, quota := range map[string]*pdpb.Quota{"requests": {RequestsPerSecond: 10}, "bytes": {BytesPerSecond: 10_000}} {
		t.Run(name, func(t *testing.T) {
			forEachProtocol(t, portOptions{quota: quota, onlyWithKeys: true}, func(t *testing.T, s *portScene) {
				c, value := s.as(s.owner), strings.Repeat("v", 1000)
				for call, send := range map[string]func() error{
					"put": func() error { return c.put("k", value) },
					"get": func() error { _, err := c.get("k"); return err },
				} {
					<-time.After(time.Minute) // refills the quota
					began := time.Now()
					err, served := c.put("k", value), 0
					for ; err == nil && served < 100 && time.Since(began) < 50*time.Millisecond; served++ {
						err = send()
					}
					if served < 5 || served > 25 {
						t.Errorf("%s: the quota has room for 10 a second, and %d are served at once", call, served)
					}
					if !s.waitsForRate {
						s.wantRefusal(err, "rate_quota", name)
					} else if err != nil {
						t.Errorf("%s over the quota: %v", call, err)
					}
				}
			})
		})
	}
}

func TestEveryProtocolObeysTheQuotaOfStorage(t *testing.T) {
	forEachProtocol(t, portOptions{quota: &pdpb.Quota{StorageBytes: 10_000}, onlyWithKeys: true}, func(t *testing.T, s *portScene) {
		c := s.as(s.owner)
		err, stored := error(nil), 0
		for ; err == nil && stored < 100; stored++ {
			<-time.After(time.Minute) // the router counts meanwhile
			err = c.put(fmt.Sprint(stored), strings.Repeat("v", 1000))
		}
		if stored < 5 || stored > 12 {
			t.Errorf("the quota has room for 10 values, and the put of number %d fails with %v", stored, err)
		}
		s.wantRefusal(err, "storage_quota")
	})
}

func TestEveryProtocolCountsAndBoundsItsConnections(t *testing.T) {
	const maxClients = 32
	forEachProtocol(t, portOptions{maxClients: maxClients, ceiling: true}, func(t *testing.T, s *portScene) {
		own, _ := s.Router.AccountsOf(s.protocol)
		used := `miruvor_router_memory_used_bytes{budget="` + own.Connections.Name() + `"}`
		before, served := s.Metric(t, used), 0
		for range 2 * maxClients {
			if _, err := s.as(s.owner).get("k"); err != nil {
				s.wantRefusal(err, "connection_share", "--"+s.protocol.ClientsFlag)
				break
			}
			served++
		}
		if served == 0 || served >= maxClients {
			t.Errorf("one of two namespaces gets %d of %d connections", served, maxClients)
		}
		if s.Metric(t, used) <= before {
			t.Errorf("the account %s does not count the connections", own.Connections.Name())
		}
	})
}

func TestEveryProtocolCountsTheMemoryOfARunningWrite(t *testing.T) {
	const size = 1 << 20
	forEachProtocol(t, portOptions{ceiling: true, onlyWithKeys: true}, func(t *testing.T, s *portScene) {
		release, done := make(chan struct{}), make(chan error, 1)
		s.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.SizeVT() >= size {
				<-release
			}
			return nil, false
		})
		own, requests := s.Router.AccountsOf(s.protocol)
		held := cmp.Or(own.Calls, requests)
		c := s.as(s.owner)
		go func() { done <- c.put("k", strings.Repeat("v", size)) }()
		waittest.Until(t, "the write is counted", func() bool { return min(requests.UsedBytes(), held.UsedBytes()) > size/2 })
		close(release)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		waittest.Until(t, "its memory is free", func() bool { return requests.UsedBytes()+held.UsedBytes() == 0 })
	})
}

func TestEveryProtocolStopsCleanlyBeforeItHasBegunToServe(t *testing.T) {
	for _, p := range protocol.All {
		t.Run(p.Name, func(t *testing.T) {
			c := configOf(t, "--"+p.AddrFlag, "127.0.0.1:0")
			c.Addr, c.RedisAddr, c.HTTPAddr, c.MetricsAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
			c.Placement = routertest.Placement{Cluster: routertest.New(t, 1, 1)}
			r, err := router.New(c)
			if err != nil {
				t.Fatal(err)
			}
			if err := r.DrainBeforeServing(t.Context()); err != nil {
				t.Errorf("the router ends with %v", err)
			}
		})
	}
}

// auditedCalls has the action in the audit log of each of borderCalls that gets a line, and "" for the other calls that
// concern the whole cluster. Those only read, or write single keys.
var auditedCalls = map[string]string{
	"DeleteRange": "delete_range", "CreateCut": "create_cut", "ReleaseCut": "release_cut", "SetGate": "set_gate", "SetMode": "set_mode",
	"SetEtcd": "set_etcd", "KillClients": "kill_clients", "CutChanges": "", "StandbyWrite": "", "ListClients": "",
}

func TestTheAdministrativeCallsOfGRPCAreAudited(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := openPort(t, protocol.GRPC, portOptions{})
		os.Remove(s.auditLog)
		for _, name := range slices.Sorted(maps.Keys(borderCalls)) {
			action, listed := auditedCalls[name]
			if !listed && !strings.Contains(borderCalls[name], "KEY") {
				t.Errorf("%s concerns the whole cluster: give its row an Audit if it changes anything, and list it in auditedCalls", name)
			}
			if action == "" {
				continue
			}
			method := "/miruvor.kv.v1.KV/" + name
			if name == "KillClients" {
				method = loadpb.Load_KillClients_FullMethodName
			}
			request := strings.NewReplacer("KEY", ownKey, "CUT", `"lost"`, `"admin"`, `"reader"`, `create: true`, `history_ms: 60000`).Replace(borderCalls[name])
			isDenied(withToken(t, s.admin), t, s.Fixture, method, request)
			synctest.Wait() // A stream gets its line when it ends, which is after its first response.
			if !s.isAudited(`"user":"admin"`, `"action":"`+action+`"`) {
				t.Errorf("%s has no line in the audit log", name)
			}
		}
		diagpb.NewDiagnosticsClient(s.Conn).GetPage(withToken(t, s.admin), &diagpb.GetPageRequest{Page: diagpb.Page_PAGE_HEAP_PROFILE, Process: "unknown"})
		if !s.isAudited(`"action":"get_page"`, `"outcome":"failed"`) {
			t.Error("the request for a profile has no line in the audit log")
		}
	})
}
