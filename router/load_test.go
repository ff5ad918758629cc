package router_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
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
func (two *twoRouters) putOverHTTP(h *fixture, user, key string) {
	client := &http.Client{Transport: &http.Transport{}}
	two.t.Cleanup(client.CloseIdleConnections)
	r, _ := http.NewRequest(http.MethodPut, "http://"+h.router.HTTPAddr()+"/v1/kv/"+key, strings.NewReader("v"))
	r.Header.Set("Authorization", "Bearer "+two.tokens[user])
	response, err := client.Do(r)
	if err != nil || response.StatusCode >= 300 {
		two.t.Fatal(response, err)
	}
	io.Copy(io.Discard, response.Body)
	response.Body.Close()
}

func TestLoadCoversAllRoutersAndProtocols(t *testing.T) {
	two := openTwo(t, router.Config{})
	redis := two.redis(two.b, "ann")
	for range 20 {
		redis.Do("get", "ann/hot")
		two.a.kv.Put(two.as("ann"), &kvpb.PutRequest{Key: []byte("ann/hot")})
	}
	two.putOverHTTP(two.b, "ann", "ann/http")
	redis.Do("mset", "ann/m1", "1", "ann/m2", "2")
	redis.Do("eval", "redis.call('incr', 'ann/script')", "0")
	redis.Do("eval", "redis.call('get', 'bob/refused')", "0")
	two.a.kv.Get(two.as("ann"), &kvpb.GetRequest{Key: []byte("bob/refused")})
	two.a.kv.BatchGet(two.as("ann"), &kvpb.BatchGetRequest{Keys: [][]byte{[]byte("ann/b1"), []byte("ann/b2")}})
	two.redis(two.a, "admin").Do("publish", "news", "hello")

	r := two.load("admin")
	want := "ann/b1:r:ann ann/b2:r:ann ann/hot:rw:ann ann/http:w:ann ann/m1:w:ann ann/m2:w:ann ann/script:w:ann"
	if got := hotKeys(r); got != want {
		t.Errorf("keys: %s\nwant: %s", got, want)
	}
	hot := uint64(two.a.ShardOf("ann/hot"))
	if string(r.Keys[0].Key.Prefix) != "ann/hot" || r.Keys[0].Shard != hot || r.Shards[0].Shard != hot || r.Shards[0].LeaderStore == 0 {
		t.Errorf("the hottest are %v and %v", r.Keys[0], r.Shards[0])
	}
	if len(r.Routers) != 2 || len(r.Coverage.Answered) != 2 || len(r.Coverage.Missing) != 0 {
		t.Errorf("%v, %v", r.Routers, r.Coverage)
	}
	if len(r.Users) != 3 || r.Users[0].User != "ann" || r.Users[1].User != "admin" || r.Users[1].Traffic.WritesPerSecond == 0 {
		t.Errorf("%v", r.Users)
	}
}

func TestLoadShowsOnlyWhatTheCallerMaySee(t *testing.T) {
	two := openTwo(t, router.Config{SlowRequest: time.Nanosecond})
	for user, key := range map[string]string{"ann": "ann/1", "bob": "bob/1", "admin": "ann/2"} {
		two.redis(two.b, user).Do("get", key)
	}
	for user, want := range map[string]struct {
		keys, slow string
		hidden     []string
	}{
		"admin": {"ann/1:r:ann ann/2:r:admin bob/1:r:bob", "[admin:ann/2 ann:ann/1 bob:bob/1]", nil},
		"mon":   {"", "[: : :]", []string{"ann", "bob", "admin", "client_addr"}},
		"ann":   {"ann/1:r:ann", "[ann:ann/1]", []string{"bob", "admin", "ann/2"}},
	} {
		r := two.load(user)
		var slow []string
		for _, s := range r.SlowRequests {
			if s.Call == "get" { // the others count keys for a quota
				slow = append(slow, s.User+":"+string(s.Key.GetPrefix()))
			}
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
	if _, err := two.service().GetLoad(t.Context(), &loadpb.GetLoadRequest{}); reasonOf(t, err) != kvpb.Reason_REASON_UNAUTHENTICATED {
		t.Errorf("without credentials: %v", err)
	}
}

func TestUsageIsComparedWithQuotas(t *testing.T) {
	two := openTwo(t, router.Config{})
	redis := two.redis(two.b, "bob")
	redis.Do("set", "bob/1", strings.Repeat("v", 200_000))
	if got := redis.Do("get", "bob/1"); !strings.HasPrefix(got, "-TRYAGAIN") {
		t.Fatalf("%.100s", got)
	}
	var usage *loadpb.Usage
	waittest.Until(t, "the key is counted", func() bool {
		usage = two.load("admin").Users[0]
		return usage.Keys == 1
	})
	if usage.User != "bob" || !usage.Throttled || usage.QuotaKeys != 50 || usage.QuotaBytesPerSecond != 10_000 || usage.Traffic.BytesPerSecond < 10_000 {
		t.Errorf("%v", usage)
	}
}

func TestRoutersThatDoNotAnswerAreNamed(t *testing.T) {
	two := openTwo(t, router.Config{})
	old := oldRouter(t)
	two.placement.list(&pdpb.RouterReport{GrpcAddr: old})
	two.placement.list(&pdpb.RouterReport{PeerAddr: two.a.router.Addr()})
	two.awaitRouters(4)
	two.b.stop()

	r, why := two.load("admin"), map[string]string{}
	for _, m := range r.Coverage.Missing {
		why[m.Addr] = m.Why
	}
	for addr, want := range map[string]string{old: "upgrade it", two.a.router.Addr(): "another router answers", two.b.router.Addr(): "check that it runs"} {
		if !strings.Contains(why[addr], want) {
			t.Errorf("%s: %q, want %q", addr, why[addr], want)
		}
	}
	if len(r.Routers) != 1 {
		t.Errorf("%v", r.Routers)
	}
}

func TestClientsAreListedAndKilledOnAllRouters(t *testing.T) {
	two := openTwo(t, router.Config{})
	near, far, other := two.redis(two.a, "ann"), two.redis(two.b, "ann"), two.redis(two.b, "bob")
	far.Do("client", "setname", "importer")
	far.Do("set", "ann/large", strings.Repeat("v", 50_000))
	two.putOverHTTP(two.b, "ann", "ann/1")
	two.b.kv.Get(two.as("ann"), &kvpb.GetRequest{Key: []byte("ann/1")})
	list := func(f *loadpb.ClientFilter, limit uint32) *loadpb.ListClientsResponse {
		r, err := two.service().ListClients(two.as("admin"), &loadpb.ListClientsRequest{Filter: f, Limit: limit})
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	kill := func(user string, f *loadpb.ClientFilter) (uint32, error) {
		r, err := two.service().KillClients(two.as(user), &loadpb.KillClientsRequest{Filter: f})
		return r.GetKilled(), err
	}

	ann := &loadpb.ClientFilter{User: "ann"}
	r := list(ann, 1)
	if c := r.Clients[0]; r.Total != 4 || len(r.Clients) != 1 || c.Name != "importer" || c.Router != two.b.router.Addr() || c.ReceivedBytes < 50_000 || c.LastCommand != "set" {
		t.Errorf("%v", r)
	}
	for f, want := range map[*loadpb.ClientFilter]uint32{
		{User: "ann", Protocol: "http"}: 1, {User: "ann", Protocol: "grpc"}: 1, {User: "ann", Router: two.b.router.Addr()}: 3,
		{Addr: r.Clients[0].Addr, Protocol: "redis"}: 1, {Addr: "127.0.0.1", Protocol: "redis"}: 3, {Addr: "::1"}: 0, {Name: "importer"}: 1,
	} {
		if got := list(f, 0); got.Total != want {
			t.Errorf("%v: %v", f, got)
		}
	}

	for _, f := range []*loadpb.ClientFilter{nil, {}, {Addr: "host"}, {Addr: "127.0.0.1:0"}, {Protocol: "ftp"}, {Router: "none"}} {
		if _, err := kill("admin", f); reasonOf(t, err) != kvpb.Reason_REASON_INVALID_ARGUMENT {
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
	if n, err := kill("admin", &loadpb.ClientFilter{User: "admin", Router: two.a.router.Addr()}); n != 0 || err != nil {
		t.Errorf("the call's own connection: killed %d, %v", n, err)
	}

	_, errKill := kill("mon", &loadpb.ClientFilter{User: "bob"})
	_, errList := two.service().ListClients(two.as("mon"), &loadpb.ListClientsRequest{})
	if reasonOf(t, errKill) != kvpb.Reason_REASON_PERMISSION_DENIED || reasonOf(t, errList) != kvpb.Reason_REASON_PERMISSION_DENIED {
		t.Errorf("%v, %v", errKill, errList)
	}
	for _, want := range []string{`"kill_clients","target":"user \"ann\": 4 connections","outcome":"done"`, `"kill_clients","target":"the cluster","outcome":"refused"`} {
		if !strings.Contains(two.audited(), want) {
			t.Errorf("no %s in\n%s", want, two.audited())
		}
	}
}

func TestWithoutUsersOnlyRoutersWithAdminActionsCloseConnections(t *testing.T) {
	cluster := routertest.New(t, 3, 4)
	placement := &listingPlacement{Placement: routertest.Placement{Cluster: cluster}, policy: &pdpb.AccessPolicy{}}
	allowing, plain := &fixture{Cluster: cluster}, &fixture{Cluster: cluster}
	two := &twoRouters{t: t, a: allowing, b: plain, auditLog: filepath.Join(t.TempDir(), "audit")}
	allowing.serve(t, router.Config{Placement: placement, AdminActions: true})
	plain.serve(t, router.Config{Placement: placement, AuditLog: two.auditLog})
	two.awaitRouters(2)
	connect := func(h *fixture) *redistest.Conn {
		c := redistest.Dial(t, h.router.RedisAddr())
		c.Do("ping")
		return c
	}
	kill := func(h *fixture) (*loadpb.KillClientsResponse, error) {
		return loadpb.NewLoadClient(h.conn).KillClients(t.Context(), &loadpb.KillClientsRequest{Filter: &loadpb.ClientFilter{Protocol: "redis"}})
	}
	exposed, protected := connect(allowing), connect(plain)

	_, err := kill(plain)
	if reasonOf(t, err) != kvpb.Reason_REASON_PERMISSION_DENIED || !strings.Contains(err.Error(), "--admin-actions") || exposed.Do("ping") != "+PONG\r\n" {
		t.Errorf("at the plain router: %v", err)
	}
	if want := `"kill_clients","target":"the cluster","outcome":"refused"`; !strings.Contains(two.audited(), want) {
		t.Errorf("no %s in\n%s", want, two.audited())
	}
	r, err := kill(allowing)
	if missing := r.GetCoverage().GetMissing(); r.GetKilled() != 1 || len(missing) != 1 || !strings.Contains(missing[0].Why, "--admin-actions") {
		t.Errorf("at the allowing router: %v, %v", r, err)
	}
	if _, err := exposed.Read(); err == nil {
		t.Error("the connection to the allowing router is open")
	}
	connect(allowing)
	for h, want := range map[*fixture]string{allowing: ":", plain: "-NOPERM"} {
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
	two := openTwo(t, router.Config{TLS: ca.Node(t)})
	list := func(ctx context.Context, files tlsconfig.Files) (*loadpb.ListClientsResponse, error) {
		creds, err := files.Client()
		if err != nil {
			t.Fatal(err)
		}
		conn, err := grpc.NewClient(two.a.router.Addr(), callstream.DialOptions(creds)...)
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
		if _, err := list(forwarded, files); reasonOf(t, err) != kvpb.Reason_REASON_UNAUTHENTICATED {
			t.Errorf("%s: %v", files.Cert, err)
		}
	}
}
