package console

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/security/access"
	pd "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/api/rest"
	"github.com/miruvor/miruvor/router/internal/request/watch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture is a console inside an HTTP server, with a fake cluster and a clock that the test moves.
// Requests use no socket, so a test can choose their peer address and TLS state.
type fixture struct {
	t       *testing.T
	console *Console
	host    rest.Host
	guard   *guard.Guard
	cluster *fakeCluster
	audit   string // the file
	now     time.Time
}

func open(t *testing.T, policy *pdpb.AccessPolicy, o Options) *fixture {
	t.Helper()
	f := &fixture{t: t, cluster: &fakeCluster{}, audit: filepath.Join(t.TempDir(), "audit"), now: time.Unix(1_800_000_000, 0)}
	now := func() time.Time { return f.now }
	audit, err := access.OpenAudit(f.audit, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	f.guard = guard.New(audit, now)
	f.guard.Enforce(policy)
	f.console = New(Config{
		Options: o, Driver: f.cluster, Load: f.cluster, Etcds: f.cluster, Guard: f.guard,
		Requests: prometheus.NewRegistry(), Metrics: prometheus.NewRegistry(), Now: now,
	})
	port := calls.Port{Addr: "127.0.0.1:0", Guard: f.guard}
	server, err := rest.Listen(rest.Config{Port: port, KV: f.cluster, Watch: f.cluster.watch, Console: func(host rest.Host) http.Handler {
		f.host = host
		return f.console.Handler(host)
	}})
	if err != nil {
		t.Fatal(err)
	}
	server.Close()
	return f
}

func noUsers() *pdpb.AccessPolicy { return &pdpb.AccessPolicy{} }

// users has admin, monitor and guest, who has no role. Each password is the name and "-secret".
func users(t *testing.T) *pdpb.AccessPolicy {
	policy := &pdpb.AccessPolicy{Revision: 1, Enabled: true}
	for name, roles := range map[string][]string{"admin": {access.RoleAdmin}, "monitor": {access.RoleMonitor}, "guest": nil} {
		secret, err := access.HashPassword(name+"-secret", 1)
		if err != nil {
			t.Fatal(err)
		}
		policy.Users = append(policy.Users, &pdpb.User{Name: name, Roles: roles, Passwords: []*pdpb.Secret{secret}})
	}
	return policy
}

type change func(*http.Request)

func header(name, value string) change { return func(r *http.Request) { r.Header.Set(name, value) } }

func at(host string) change { return func(r *http.Request) { r.Host = host } }

func fromAfar(r *http.Request) { r.RemoteAddr = "192.0.2.7:50000" }

// do sends what the page would from the router's machine, with changes.
func (f *fixture) do(method, path, body string, changes ...change) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, path, strings.NewReader(body))
	r.Host, r.RemoteAddr = "localhost:7402", "127.0.0.1:50000"
	r.Header.Set(pageHeader, "1")
	r.Header.Set("Sec-Fetch-Site", "same-origin")
	for _, change := range changes {
		change(r)
	}
	w := httptest.NewRecorder()
	f.host.ServeAPI(w, r)
	return w
}

// get decodes a response that must succeed.
func get[T any](f *fixture, path string, changes ...change) T {
	f.t.Helper()
	return decoded[T](f.t, f.do("GET", apiPath+path, "", changes...))
}

func decoded[T any](t *testing.T, w *httptest.ResponseRecorder) (body T) {
	t.Helper()
	if err := json.Unmarshal(w.Body.Bytes(), &body); err != nil || w.Code != http.StatusOK {
		t.Fatalf("status %d, %v: %s", w.Code, err, w.Body)
	}
	return body
}

// login returns the header of a new session.
func (f *fixture) login(user string) change {
	f.t.Helper()
	w := f.do("POST", apiPath+"session", `{"user":"`+user+`","secret":"`+user+`-secret"}`)
	return header("Authorization", sessionScheme+decoded[map[string]string](f.t, w)["token"])
}

// audited returns the lines of the audit log since the last call.
func (f *fixture) audited() (lines []map[string]string) {
	f.t.Helper()
	text, _ := os.ReadFile(f.audit)
	_ = os.Remove(f.audit)
	for line := range strings.Lines(string(text)) {
		var fields map[string]string
		if err := json.Unmarshal([]byte(line), &fields); err != nil || strings.Contains(line, "-secret") {
			f.t.Fatalf("%v in the audit line %s", err, line)
		}
		lines = append(lines, fields)
	}
	return lines
}

// fakeCluster is the placement driver, the load service and the keys. It has one shard on three stores.
type fakeCluster struct {
	rest.KV
	loadpb.UnimplementedLoadServer

	mu       sync.Mutex
	calls    []fakeCall
	trouble  error
	failure  error // of the calls that are made for a user
	findings []*pdpb.Finding
	events   []*pdpb.Event
	missing  []*loadpb.MissingRouter // of KillClients
	served   uint64
}

type fakeCall struct {
	name    string
	users   []string // for whom it was made; none for the router itself
	request proto.Message
}

func (c *fakeCluster) note(ctx context.Context, name string, request proto.Message) {
	md, _ := metadata.FromOutgoingContext(ctx)
	users := md.Get(pd.UserKey)
	if caller := guard.From(ctx); caller.Err() == nil {
		users = []string{caller.Standing().User}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls = append(c.calls, fakeCall{name, users, request})
}

// called returns the calls since the last time.
func (c *fakeCluster) called() []fakeCall {
	c.mu.Lock()
	defer c.mu.Unlock()
	calls := c.calls
	c.calls = nil
	return calls
}

func (c *fakeCluster) Trouble() error { return c.trouble }

func (c *fakeCluster) ClusterStatus(ctx context.Context) (*pdpb.ClusterStatusResponse, error) {
	c.note(ctx, "ClusterStatus", nil)
	return &pdpb.ClusterStatusResponse{Details: c.findings}, nil
}

func (*fakeCluster) ListStores(context.Context) (*pdpb.ListStoresResponse, error) {
	resp := &pdpb.ListStoresResponse{}
	for id := range uint64(3) {
		resp.Stores = append(resp.Stores, &pdpb.StoreStatus{Store: &metapb.Store{Id: id + 1, State: metapb.StoreState_STORE_STATE_UP}})
	}
	return resp, nil
}

func (c *fakeCluster) ListShards(context.Context, ...ident.ShardID) (*pdpb.ListShardsResponse, error) {
	s := &pdpb.ShardStatus{Shard: &metapb.Shard{Id: 1, Stores: []uint64{1, 2, 3}}, Route: &pdpb.Route{Leader: 101}}
	for _, store := range s.Shard.Stores {
		s.Route.Peers = append(s.Route.Peers, &metapb.Peer{Id: 100 + store, Store: store, Role: metapb.PeerRole_PEER_ROLE_VOTER})
		s.Replicas = append(s.Replicas, &pdpb.ReplicaStatus{Store: store, Connected: true, Report: &pdpb.ReplicaReport{Peer: 100 + store, ReadsServed: c.served}})
	}
	return &pdpb.ListShardsResponse{Shards: []*pdpb.ShardStatus{s}}, nil
}

func (*fakeCluster) ListOperators(context.Context, uint32) (*pdpb.ListOperatorsResponse, error) {
	return &pdpb.ListOperatorsResponse{}, nil
}

func (c *fakeCluster) ListEvents(ctx context.Context) (*pdpb.ListEventsResponse, error) {
	c.note(ctx, "ListEvents", nil)
	return &pdpb.ListEventsResponse{Events: c.events, Persistent: true}, c.failure
}

func (c *fakeCluster) Why(ctx context.Context, req *pdpb.WhyRequest) (*pdpb.WhyResponse, error) {
	c.note(ctx, "Why", req)
	return &pdpb.WhyResponse{}, c.failure
}

func (c *fakeCluster) ChangeShard(ctx context.Context, req *pdpb.ChangeShardRequest) (*pdpb.ChangeShardResponse, error) {
	c.note(ctx, "ChangeShard", req)
	return &pdpb.ChangeShardResponse{Operator: &pdpb.Operator{From: "1* 2 3", To: "1 2 3*", Steps: []string{"transfer"}}}, c.failure
}

func (c *fakeCluster) SplitShard(ctx context.Context, req *pdpb.SplitShardRequest) (*pdpb.SplitShardResponse, error) {
	c.note(ctx, "SplitShard", req)
	return &pdpb.SplitShardResponse{Operator: &pdpb.Operator{}}, c.failure
}

func (c *fakeCluster) SteerStore(ctx context.Context, req *pdpb.SteerStoreRequest) (*pdpb.SteerStoreResponse, error) {
	c.note(ctx, "SteerStore", req)
	return &pdpb.SteerStoreResponse{}, c.failure
}

func (c *fakeCluster) GetLoad(ctx context.Context, req *loadpb.GetLoadRequest) (*loadpb.GetLoadResponse, error) {
	c.note(ctx, "GetLoad", req)
	return &loadpb.GetLoadResponse{}, nil
}

func (c *fakeCluster) ListClients(ctx context.Context, req *loadpb.ListClientsRequest) (*loadpb.ListClientsResponse, error) {
	c.note(ctx, "ListClients", req)
	return &loadpb.ListClientsResponse{}, nil
}

func (c *fakeCluster) KillClients(ctx context.Context, req *loadpb.KillClientsRequest) (*loadpb.KillClientsResponse, error) {
	c.note(ctx, "KillClients", req)
	guard.From(ctx).Audit("KillClients", &guard.Effect{Always: true})
	return &loadpb.KillClientsResponse{Coverage: &loadpb.Coverage{Missing: c.missing}}, nil
}

func (c *fakeCluster) Records(ctx context.Context, req *kvpb.ScanRequest, _ func(*kvpb.ScanResponse) error) error {
	c.note(ctx, "Scan", req)
	return nil
}

func (c *fakeCluster) watch(ctx context.Context, req *kvpb.WatchRequest, _ watch.Sink) error {
	c.note(ctx, "Watch", req)
	return nil
}

func (c *fakeCluster) BatchWrite(ctx context.Context, req *kvpb.BatchWriteRequest) (*kvpb.BatchWriteResponse, error) {
	c.note(ctx, "BatchWrite", req)
	deleted := &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Delete{Delete: &kvpb.DeleteResponse{Applied: true}}}
	return &kvpb.BatchWriteResponse{Applied: true, Answers: []*kvpb.WriteAnswer{deleted}}, nil
}
