package load_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

// hotKeys lists each key with its users, and r and w if it was read and written.
func hotKeys(r *loadpb.GetLoadResponse) string {
	var keys []string
	for _, k := range r.Keys {
		text := string(k.Key.Prefix) + ":"
		if k.Traffic.ReadsPerSecond > 0 {
			text += "r"
		}
		if k.Traffic.WritesPerSecond > 0 {
			text += "w"
		}
		for _, u := range k.Users {
			text += ":" + u.User
		}
		keys = append(keys, text)
	}
	slices.Sort(keys)
	return strings.Join(keys, " ")
}

// putOverHTTP leaves its connection open.
func putOverHTTP(two *livetest.TwoRouters, h *livetest.Fixture, user, key string) {
	client := &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return nettest.Dial(ctx, addr) },
	}}
	two.T.Cleanup(client.CloseIdleConnections)
	r, _ := http.NewRequest(http.MethodPut, "http://"+h.Router.HTTPAddr()+"/v1/kv/"+key, strings.NewReader("v"))
	r.Header.Set("Authorization", "Bearer "+two.Tokens[user])
	response, err := client.Do(r)
	if err != nil || response.StatusCode >= 300 {
		two.T.Fatal(response, err)
	}
	io.Copy(io.Discard, response.Body)
	response.Body.Close()
}

func TestLoadCoversAllRoutersAndProtocols(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		two := livetest.OpenTwo(t, router.Config{})
		redis := two.Redis(two.B, "ann")
		for range 20 {
			redis.Do("get", "ann/hot")
			two.A.KV.Put(two.As("ann"), &kvpb.PutRequest{Key: []byte("ann/hot")})
		}
		putOverHTTP(two, two.B, "ann", "ann/http")
		redis.Do("mset", "ann/m1", "1", "ann/m2", "2")
		redis.Do("eval", "redis.call('incr', 'ann/script')", "0")
		redis.Do("eval", "redis.call('get', 'bob/refused')", "0")
		two.A.KV.Get(two.As("ann"), &kvpb.GetRequest{Key: []byte("bob/refused")})
		two.A.KV.BatchGet(two.As("ann"), &kvpb.BatchGetRequest{Keys: [][]byte{[]byte("ann/b1"), []byte("ann/b2")}})
		two.Redis(two.A, "admin").Do("publish", "news", "hello")

		r := two.Load("admin")
		want := "ann/b1:r:ann ann/b2:r:ann ann/hot:rw:ann ann/http:w:ann ann/m1:w:ann ann/m2:w:ann ann/script:w:ann"
		if got := hotKeys(r); got != want {
			t.Errorf("keys: %s\nwant: %s", got, want)
		}
		hot := uint64(two.A.ShardOf("ann/hot"))
		if string(r.Keys[0].Key.Prefix) != "ann/hot" || r.Keys[0].Shard != hot || r.Shards[0].Shard != hot || r.Shards[0].LeaderStore == 0 {
			t.Errorf("the hottest are %v and %v", r.Keys[0], r.Shards[0])
		}
		if len(r.Routers) != 2 || len(r.Coverage.Answered) != 2 || len(r.Coverage.Missing) != 0 {
			t.Errorf("%v, %v", r.Routers, r.Coverage)
		}
		if len(r.Users) != 3 || r.Users[0].User != "ann" || r.Users[1].User != "admin" || r.Users[1].Traffic.WritesPerSecond == 0 {
			t.Errorf("%v", r.Users)
		}
	})
}

// openSlow starts two routers whose requests all count as slow, even in virtual time.
func openSlow(t *testing.T) *livetest.TwoRouters {
	two := livetest.OpenTwo(t, router.Config{SlowRequest: time.Nanosecond})
	two.A.Play(func(ident.StoreID, *kvpb.Request, func() *kvpb.Response) (*kvpb.Response, bool) {
		time.Sleep(time.Millisecond) // on the fake clock
		return nil, false
	})
	return two
}

func TestLoadShowsOnlyWhatTheCallerMaySee(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		two := openSlow(t)
		for user, key := range map[string]string{"ann": "ann/1", "bob": "bob/1", "admin": "ann/2"} {
			two.Redis(two.B, user).Do("get", key)
		}
		for user, want := range map[string]struct {
			keys, slow string
			hidden     []string
		}{
			"admin": {"ann/1:r:ann ann/2:r:admin bob/1:r:bob", "[admin:ann/2 ann:ann/1 bob:bob/1]", nil},
			"mon":   {"", "[: : :]", []string{"ann", "bob", "admin", "client_addr"}},
			"ann":   {"ann/1:r:ann", "[ann:ann/1]", []string{"bob", "admin", "ann/2"}},
		} {
			r := two.Load(user)
			var slow []string
			for _, s := range r.SlowRequests {
				slow = append(slow, s.User+":"+string(s.Key.GetPrefix()))
			}
			slices.Sort(slow)
			if hotKeys(r) != want.keys || fmt.Sprint(slow) != want.slow {
				t.Errorf("%s sees the keys %q and the slow requests %v", user, hotKeys(r), slow)
			}
			if seesCluster := user != "ann"; seesCluster != (len(r.Shards) > 0) || seesCluster != (r.Cluster != nil) || seesCluster != r.Scope.Cluster {
				t.Errorf("%s sees %v", user, r)
			}
			for _, text := range want.hidden {
				if strings.Contains(r.String(), text) {
					t.Errorf("%s sees %s in %v", user, text, r)
				}
			}
		}
		if _, err := two.LoadClient().GetLoad(t.Context(), &loadpb.GetLoadRequest{}); livetest.ReasonOf(t, err) != kvpb.Reason_REASON_UNAUTHENTICATED {
			t.Errorf("without credentials: %v", err)
		}
	})
}

func TestUsageIsComparedWithQuotas(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		two := livetest.OpenTwo(t, router.Config{})
		redis := two.Redis(two.B, "bob")
		redis.Do("set", "bob/1", strings.Repeat("v", 200_000))
		if got := redis.Do("get", "bob/1"); !strings.HasPrefix(got, "-TRYAGAIN") {
			t.Fatalf("%.100s", got)
		}
		var usage *loadpb.Usage
		waittest.Until(t, "the key is counted", func() bool {
			usage = two.Load("admin").Users[0]
			return usage.Keys == 1
		})
		if usage.User != "bob" || !usage.Throttled || usage.QuotaKeys != 50 || usage.QuotaBytesPerSecond != 10_000 || usage.Traffic.BytesPerSecond < 10_000 {
			t.Errorf("%v", usage)
		}
	})
}

func TestRoutersThatDoNotAnswerAreNamed(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		two := livetest.OpenTwo(t, router.Config{})
		two.Placement.List(&pdpb.RouterReport{PeerAddr: two.A.Router.Addr()})
		two.AwaitRouters(3)
		two.B.Stop()

		r, why := two.Load("admin"), map[string]string{}
		for _, m := range r.Coverage.Missing {
			why[m.Addr] = m.Why
		}
		for addr, want := range map[string]string{two.A.Router.Addr(): "another router answers", two.B.Router.Addr(): "check that it runs"} {
			if !strings.Contains(why[addr], want) {
				t.Errorf("%s: %q, want %q", addr, why[addr], want)
			}
		}
		if len(r.Routers) != 1 {
			t.Errorf("%v", r.Routers)
		}
	})
}

func TestClientsAreListedAndKilledOnAllRouters(t *testing.T) {
	two := livetest.OpenTwo(t, router.Config{})
	near, far, other := two.Redis(two.A, "ann"), two.Redis(two.B, "ann"), two.Redis(two.B, "bob")
	far.Do("client", "setname", "importer")
	far.Do("set", "ann/large", strings.Repeat("v", 50_000))
	putOverHTTP(two, two.B, "ann", "ann/1")
	two.B.KV.Get(two.As("ann"), &kvpb.GetRequest{Key: []byte("ann/1")})
	list := func(f *loadpb.ClientFilter, limit uint32) *loadpb.ListClientsResponse {
		r, err := two.LoadClient().ListClients(two.As("admin"), &loadpb.ListClientsRequest{Filter: f, Limit: limit})
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	kill := func(user string, f *loadpb.ClientFilter) (uint32, error) {
		r, err := two.LoadClient().KillClients(two.As(user), &loadpb.KillClientsRequest{Filter: f})
		return r.GetKilled(), err
	}

	ann := &loadpb.ClientFilter{User: "ann"}
	r := list(ann, 1)
	if c := r.Clients[0]; r.Total != 4 || len(r.Clients) != 1 || c.Name != "importer" || c.Router != two.B.Router.Addr() || c.ReceivedBytes < 50_000 ||
		c.LastCommand != "set" {
		t.Errorf("%v", r)
	}
	for f, want := range map[*loadpb.ClientFilter]uint32{
		{User: "ann", Protocol: "http"}: 1, {User: "ann", Protocol: "grpc"}: 1, {User: "ann", Router: two.B.Router.Addr()}: 3,
		{Addr: r.Clients[0].Addr, Protocol: "redis"}: 1, {Addr: "127.0.0.1", Protocol: "redis"}: 3, {Addr: "::1"}: 0, {Name: "importer"}: 1,
	} {
		if got := list(f, 0); got.Total != want {
			t.Errorf("%v: %v", f, got)
		}
	}

	for _, f := range []*loadpb.ClientFilter{nil, {}, {Addr: "host"}, {Addr: "127.0.0.1:0"}, {Protocol: "ftp"}, {Router: "none"}} {
		if _, err := kill("admin", f); livetest.ReasonOf(t, err) != kvpb.Reason_REASON_INVALID_ARGUMENT {
			t.Errorf("%v: %v", f, err)
		}
	}
	if n, err := kill("admin", ann); n != 4 || list(ann, 0).Total != 0 {
		t.Errorf("killed %d, %v", n, err)
	}
	_, errNear := near.Read()
	_, errFar := far.Read()
	if errNear == nil || errFar == nil || other.Do("ping") != "+PONG\r\n" {
		t.Errorf("%v, %v", errNear, errFar)
	}
	if n, err := kill("admin", &loadpb.ClientFilter{User: "admin", Router: two.A.Router.Addr()}); n != 0 || err != nil {
		t.Errorf("the call's own connection: killed %d, %v", n, err)
	}

	_, errKill := kill("mon", &loadpb.ClientFilter{User: "bob"})
	_, errList := two.LoadClient().ListClients(two.As("mon"), &loadpb.ListClientsRequest{})
	if livetest.ReasonOf(t, errKill) != kvpb.Reason_REASON_PERMISSION_DENIED || livetest.ReasonOf(t, errList) != kvpb.Reason_REASON_PERMISSION_DENIED {
		t.Errorf("%v, %v", errKill, errList)
	}
	for _, want := range []string{
		`"kill_clients","target":"user \"ann\": 4 connections","outcome":"done"`, `"kill_clients","target":"the cluster","outcome":"refused"`,
	} {
		if !strings.Contains(two.Audited(), want) {
			t.Errorf("no %s in\n%s", want, two.Audited())
		}
	}
}

func TestWithoutUsersOnlyRoutersWithAdminActionsCloseConnections(t *testing.T) {
	cluster := routertest.New(t, 3, 4)
	placement := &livetest.ListingPlacement{Placement: routertest.Placement{Cluster: cluster}, Policy: &pdpb.AccessPolicy{}}
	allowing, plain := &livetest.Fixture{Cluster: cluster}, &livetest.Fixture{Cluster: cluster}
	two := &livetest.TwoRouters{T: t, A: allowing, B: plain, AuditLog: filepath.Join(t.TempDir(), "audit")}
	allowing.Serve(t, router.Config{Placement: placement, AdminActions: true})
	plain.Serve(t, router.Config{Placement: placement, AuditLog: two.AuditLog})
	two.AwaitRouters(2)
	connect := func(h *livetest.Fixture) *redistest.Conn {
		c := redistest.Dial(t, h.Router.RedisAddr())
		c.Do("ping")
		return c
	}
	kill := func(h *livetest.Fixture) (*loadpb.KillClientsResponse, error) {
		return loadpb.NewLoadClient(h.Conn).KillClients(t.Context(), &loadpb.KillClientsRequest{Filter: &loadpb.ClientFilter{Protocol: "redis"}})
	}
	exposed, protected := connect(allowing), connect(plain)

	_, err := kill(plain)
	if livetest.ReasonOf(t, err) != kvpb.Reason_REASON_PERMISSION_DENIED || !strings.Contains(err.Error(), "--admin-actions") ||
		exposed.Do("ping") != "+PONG\r\n" {
		t.Errorf("at the plain router: %v", err)
	}
	if want := `"kill_clients","target":"the cluster","outcome":"refused"`; !strings.Contains(two.Audited(), want) {
		t.Errorf("no %s in\n%s", want, two.Audited())
	}
	r, err := kill(allowing)
	if missing := r.GetCoverage().GetMissing(); r.GetKilled() != 1 || len(missing) != 1 || !strings.Contains(missing[0].Why, "--admin-actions") {
		t.Errorf("at the allowing router: %v, %v", r, err)
	}
	if _, err := exposed.Read(); err == nil {
		t.Error("the connection to the allowing router is open")
	}
	connect(allowing)
	for h, want := range map[*livetest.Fixture]string{allowing: ":", plain: "-NOPERM"} {
		if got := connect(h).Do("client", "kill", "type", "normal"); !strings.HasPrefix(got, want) {
			t.Errorf("CLIENT KILL: %q, want %s", got, want)
		}
	}
	if got := protected.Do("ping"); got != "+PONG\r\n" {
		t.Error(got)
	}
}

func TestOnlyANodeMayNameTheUserOfACertificate(t *testing.T) {
	ca := tlstest.NewAuthority(t)
	two := livetest.OpenTwo(t, router.Config{TLS: ca.Node(t)})
	list := func(ctx context.Context, files tlsconfig.Files) (*loadpb.ListClientsResponse, error) {
		creds, err := files.Client()
		if err != nil {
			t.Fatal(err)
		}
		conn, err := grpc.NewClient(two.A.Router.Addr(), callstream.DialOptions(creds)...)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		return loadpb.NewLoadClient(conn).ListClients(ctx, &loadpb.ListClientsRequest{})
	}
	admin := ca.Client(t, "admin")
	waittest.UntilNil(t, "both routers accept the administrator", func() error {
		if r, err := list(t.Context(), admin); len(r.GetCoverage().GetAnswered()) != 2 {
			return fmt.Errorf("%v, %v", r, err)
		}
		return nil
	})
	forwarded := metadata.AppendToOutgoingContext(t.Context(), "miruvor-forwarded-user-bin", "admin")
	for _, files := range []tlsconfig.Files{ca.Client(t, "ann"), admin} {
		if _, err := list(forwarded, files); livetest.ReasonOf(t, err) != kvpb.Reason_REASON_UNAUTHENTICATED {
			t.Errorf("%s: %v", files.Cert, err)
		}
	}
}
