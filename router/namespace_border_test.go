package router_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	pd "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

const ownKey = "{__ns:shop__}3:k"

// otherLayoutKey has the prefix that shop would have if it were spread.
const otherLayoutKey = "__ns:shop__:3:k"

// foreignKeys lie in the root, in another namespace, and in namespaces whose prefixes resemble that of shop. A tenant
// can name them if it asks for full keys.
var foreignKeys = []string{"__db:3__:k", "{__ns:wiki__}3:k", otherLayoutKey, "{__ns:shop2__}3:k"}

// openTenants returns a router, the token of a user with every role in shop, and that of an administrator.
func openTenants(t *testing.T) (h *livetest.Fixture, tenant, admin string) {
	return openTenantsWith(t, true)
}

// withAndWithoutAuthentication runs a test twice on the result of openTenants.
func withAndWithoutAuthentication(t *testing.T, test func(t *testing.T, h *livetest.Fixture, tenant, admin string)) {
	for _, enabled := range []bool{true, false} {
		t.Run(fmt.Sprint("authentication=", enabled), func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				h, tenant, admin := openTenantsWith(t, enabled)
				test(t, h, tenant, admin)
			})
		})
	}
}

func openTenantsWith(t *testing.T, authentication bool) (h *livetest.Fixture, tenant, admin string) {
	tenant, tenantSecret := access.NewToken("t")
	admin, adminSecret := access.NewToken("t")
	h = livetest.OpenWithPolicy(t, &pdpb.AccessPolicy{
		Enabled: authentication, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED,
		Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 1}, {Name: "wiki", Id: 2}},
		Users: []*pdpb.User{
			{Name: "tenant", Namespace: "shop", Roles: []string{access.RoleAdmin, access.RoleMonitor}, Tokens: []*pdpb.Secret{tenantSecret}},
			{Name: "admin", Roles: []string{access.RoleAdmin}, Tokens: []*pdpb.Secret{adminSecret}},
		},
	})
	return h, tenant, admin
}

func withToken(t *testing.T, token string) context.Context {
	return metadata.AppendToOutgoingContext(livetest.Within(t, time.Minute), "authorization", "Bearer "+token)
}

func withFullKeys(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, plainkeys.KeysHeader, plainkeys.FullKeys)
}

// borderCalls has a request for each call of the router's services. KEY stands for a key, SNAPSHOT for the token of
// the tenant's snapshot, and CUT for that of an administrator's cut.
// A request without a key concerns the whole cluster, and must always be refused.
var borderCalls = map[string]string{
	"Get":            `key: "KEY"`,
	"Put":            `key: "KEY" value: "1"`,
	"Delete":         `key: "KEY"`,
	"Increment":      `key: "KEY"`,
	"IncrementFloat": `key: "KEY"`,
	"Append":         `key: "KEY"`,
	"SetRange":       `key: "KEY"`,
	"Expire":         `key: "KEY" expiry { never: true }`,
	"BatchGet":       `keys: "` + ownKey + `" keys: "KEY"`,
	"BatchWrite":     `writes { put { key: "` + ownKey + `" } } writes { put { key: "KEY" } }`,
	"Txn":            `compare { key: "KEY" condition { present: true } } then_ops { get { key: "` + ownKey + `" } }`,
	"Scan":           `prefix: "KEY"`,
	"DeleteRange":    `prefix: "KEY"`,
	"Watch":          `key: "KEY"`,
	"Watches":        `controls { id: 1 start { prefix: "KEY" } }`,
	"Dump":           `key: "KEY"`,
	"Load":           `key: "KEY" piece { type: VALUE_TYPE_SET last: true elements { words: "m" } }`,
	"BatchLoad":      `loads { key: "KEY" piece { type: VALUE_TYPE_SET last: true elements { words: "m" } } }`,
	"Stream":         `requests { id: 1 get { key: "KEY" } }`,
	"CreateCut":      ``,
	"ScanCut":        `token: CUT scan { prefix: "KEY" }`,
	"CutChanges":     `token: CUT after { range {} position {} }`,
	"SetGate":        `gate { prefix: "{__ns:shop__}" kind: GATE_KIND_CLOSED epoch: 1 }`,
	"SetEtcd":        `namespace: "shop" create: true`,
	"SetMode":        `mode { kind: MODE_KIND_READ_ONLY epoch: 1 }`,
	"StandbyWrite":   `epoch: 1 batch_write { writes { put { key: "{__ns:shop__}3:k" } } }`,
	"ReleaseCut":     `token: CUT`,
	"CreateSnapshot": `prefix: "KEY"`,
	"GetSnapshot":    `token: SNAPSHOT keys: "KEY"`,
	"ScanSnapshot":   `token: SNAPSHOT scan { prefix: "KEY" }`,
	"ListClients":    ``,
	"KillClients":    `filter { user: "admin" }`,
}

// isDenied sends one request, and looks for a refusal in the status or in the first response.
func isDenied(ctx context.Context, t *testing.T, h *livetest.Fixture, method, text string) bool {
	t.Helper()
	newRequest, newResponse, _ := pd.Messages(method)
	request, response := newRequest(), newResponse()
	if err := prototext.Unmarshal([]byte(text), request); err != nil {
		t.Fatalf("%s: %v", method, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := h.Conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, method)
	if err != nil {
		t.Fatal(err)
	}
	stream.SendMsg(request)
	if method != kvpb.KV_Watches_FullMethodName {
		stream.CloseSend()
	}
	outcome := response
	if err := stream.RecvMsg(response); err != nil {
		outcome = kvpb.DetailOf(err)
	}
	return strings.Contains(prototext.Format(outcome), kvpb.Reason_REASON_PERMISSION_DENIED.String())
}

func TestNoCallCrossesTheBorderOfANamespace(t *testing.T) {
	withAndWithoutAuthentication(t, checkBorderCalls)
}

func checkBorderCalls(t *testing.T, h *livetest.Fixture, tenant, admin string) {
	h = h.As(t, plainkeys.DerivedAgent)
	cut, err := h.KV.CreateCut(withToken(t, admin), &kvpb.CreateCutRequest{HoldHistory: true})
	if err != nil {
		t.Fatal(err)
	}
	snapshot, err := h.KV.CreateSnapshot(withToken(t, tenant), &kvpb.CreateSnapshotRequest{Prefix: []byte(ownKey)})
	if err != nil {
		t.Fatal(err)
	}
	for _, service := range []grpc.ServiceDesc{kvpb.KV_ServiceDesc, loadpb.Load_ServiceDesc} {
		var names []string
		for _, m := range service.Methods {
			names = append(names, m.MethodName)
		}
		for _, s := range service.Streams {
			names = append(names, s.StreamName)
		}
		for _, name := range names {
			text, listed := borderCalls[name]
			if !listed {
				if name != "GetLoad" && name != "CountNamespace" && name != "ReleaseSnapshot" { // these have tests of their own
					t.Errorf("%s is missing from borderCalls", name)
				}
				continue
			}
			for _, key := range append([]string{ownKey}, foreignKeys...) {
				want := key != ownKey || !strings.Contains(text, "KEY")
				request := strings.NewReplacer("KEY", key, "SNAPSHOT", protoText(snapshot.Token), "CUT", fmt.Sprintf("%+q", cut.Token)).Replace(text)
				if isDenied(withToken(t, tenant), t, h, "/"+service.ServiceName+"/"+name, request) != want {
					t.Errorf("%s with %s: denied is %v", name, key, !want)
				}
			}
		}
	}
	for _, text := range []string{`prefix: "{__ns:shop"`, `start: "{__ns:shop__}"`, `end: "{__ns:shop__~"`} {
		for _, method := range []string{kvpb.KV_Scan_FullMethodName, kvpb.KV_Watch_FullMethodName, kvpb.KV_DeleteRange_FullMethodName} {
			if !isDenied(withToken(t, tenant), t, h, method, text) {
				t.Errorf("%s of {%s} is allowed", method, text)
			}
		}
	}
}

// borderRoutes is borderCalls for HTTP: the target and the body of each operation of openapi.json.
var borderRoutes = map[string][2]string{
	"GET /v1/kv/{key}":         {"/v1/kv/KEY"},
	"PUT /v1/kv/{key}":         {"/v1/kv/KEY", "1"},
	"DELETE /v1/kv/{key}":      {"/v1/kv/KEY"},
	"POST /v1/increment/{key}": {"/v1/increment/KEY"},
	"GET /v1/collection/{key}": {"/v1/collection/KEY"},
	"POST /v1/batch":           {"/v1/batch", `{"operations":[{"op":"get","key":"KEY"}]}`},
	"POST /v1/txn":             {"/v1/txn", `{"then":[{"op":"put","key":"KEY","value":"1"}]}`},
	"GET /v1/scan":             {"/v1/scan?prefix=KEY"},
	"GET /v1/watch":            {"/v1/watch?prefix=KEY"},
	// These are not in the document.
	"GET /read":      {"/read/KEY"},
	"POST /write":    {"/write/KEY/1"},
	"PUT /update":    {"/update/KEY/1"},
	"DELETE /delete": {"/delete/KEY"},
}

func TestNoRouteCrossesTheBorderOfANamespace(t *testing.T) {
	withAndWithoutAuthentication(t, checkBorderRoutes)
}

func checkBorderRoutes(t *testing.T, h *livetest.Fixture, tenant, _ string) {
	send := func(method, target, body string) *http.Response {
		request, _ := http.NewRequestWithContext(livetest.Within(t, time.Minute), method, "http://"+h.Router.HTTPAddr()+target, strings.NewReader(body))
		request.URL.RawQuery += "&keys=full"
		request.Header.Set("Authorization", "Bearer "+tenant)
		response, err := nettest.HTTPClient().Do(request)
		if err != nil {
			t.Fatal(err)
		}
		return response
	}
	var document struct{ Paths map[string]map[string]any }
	response := send("GET", "/v1/openapi.json", "")
	defer response.Body.Close()
	if err := json.NewDecoder(response.Body).Decode(&document); err != nil {
		t.Fatal(err)
	}
	for path, operations := range document.Paths {
		for method := range operations {
			if _, listed := borderRoutes[strings.ToUpper(method)+" "+path]; !listed && method != "parameters" && path != "/v1/openapi.json" {
				t.Errorf("%s %s is missing from borderRoutes", method, path)
			}
		}
	}
	for route, example := range borderRoutes {
		method, _, _ := strings.Cut(route, " ")
		for _, key := range append([]string{ownKey}, foreignKeys...) {
			response := send(method, strings.ReplaceAll(example[0], "KEY", url.QueryEscape(key)), strings.ReplaceAll(example[1], "KEY", key))
			response.Body.Close()
			if (response.StatusCode == http.StatusForbidden) != (key != ownKey) {
				t.Errorf("%s with %s: %s", route, key, response.Status)
			}
		}
	}
}

func TestTheLoadAndSizeOfOtherNamespacesAreHidden(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, tenant, admin := openTenants(t)
		for key, token := range map[string]string{
			ownKey: tenant, "{__ns:shop__}0:a": admin, "{__ns:shop__}other": admin, "{__ns:wiki__}0:secret": admin, "secret": admin,
		} {
			if _, err := h.KV.Put(withFullKeys(withToken(t, token)), &kvpb.PutRequest{Key: []byte(key), Value: []byte("12345")}); err != nil {
				t.Fatal(err)
			}
		}
		router := loadpb.NewLoadClient(h.Conn)
		load, err := router.GetLoad(withToken(t, tenant), &loadpb.GetLoadRequest{})
		if text := prototext.Format(load); err != nil || !strings.Contains(text, ownKey) || strings.Contains(text, "secret") || strings.Contains(text, "admin") {
			t.Errorf("the tenant sees %s, %v", text, err)
		}
		if !isDenied(withToken(t, tenant), t, h, loadpb.Load_CountNamespace_FullMethodName, `name: "wiki"`) {
			t.Error("the tenant may count the keys of wiki")
		}
		waittest.UntilNil(t, "the keys are counted", func() error {
			size, err := router.CountNamespace(withToken(t, tenant), &loadpb.CountNamespaceRequest{Name: "shop"})
			want := &loadpb.DatabaseSize{Database: 3, Keys: 1, StorageBytes: uint64(len(ownKey) + 5)}
			if size.GetKeys() != 3 || len(size.Databases) != 2 || !proto.Equal(size.Databases[1], want) {
				return cmp.Or(err, fmt.Errorf("%v", size))
			}
			return nil
		})
	})
}

func TestATenantOfAnOpenClusterSeesTheLoadButNotTheKeysOfOthers(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, tenant, _ := openTenantsWith(t, false)
		h.Put(t, "secret", "1")
		h.Put(t, ownKey, "1")
		h.Put(t, "{__ns:wiki__}0:page", "1")
		load, err := loadpb.NewLoadClient(h.Conn).GetLoad(withToken(t, tenant), &loadpb.GetLoadRequest{})
		if text := prototext.Format(load); err != nil || len(load.Shards) == 0 || !strings.Contains(text, ownKey) || strings.Contains(text, "secret") {
			t.Errorf("the tenant sees %s, %v", text, err)
		}
		if len(load.Namespaces) != 1 || load.Namespaces[0].Name != "shop" {
			t.Errorf("the tenant sees the namespaces %v", load.Namespaces)
		}
	})
}

func TestATenantOfAnOpenClusterSeesNoConnections(t *testing.T) {
	h, tenant, _ := openTenantsWith(t, false)
	h.Put(t, ownKey, "1")
	for ctx, want := range map[context.Context]bool{t.Context(): true, withToken(t, tenant): false} {
		load, err := loadpb.NewLoadClient(h.Conn).GetLoad(ctx, &loadpb.GetLoadRequest{})
		if err != nil || strings.Contains(prototext.Format(load), "clients") != want {
			t.Errorf("%v, %v", load, err)
		}
	}
}

func TestAFailedLoginToANamespaceDoesNotEndInTheRoot(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, tenant, _ := openTenantsWith(t, false)
		revoked, _ := access.NewToken("t")
		for _, login := range []string{"auth " + revoked, "auth default " + revoked, "hello 2 auth default " + revoked, "auth tenant wrong"} {
			c := redistest.Dial(t, h.Router.RedisAddr())
			if got := c.Do(strings.Fields(login)...) + c.Do("set", "k", "1"); !strings.HasPrefix(got, "-WRONGPASS") || !strings.Contains(got, "\n-NOAUTH") {
				t.Errorf("%s, and a write: %q", login, got)
			}
		}
		if _, err := h.KV.Put(withToken(t, revoked), &kvpb.PutRequest{Key: []byte("k")}); livetest.ReasonOf(t, err) != kvpb.Reason_REASON_UNAUTHENTICATED {
			t.Errorf("a put with a revoked token: %v", err)
		}
		if got, err := h.KV.Get(withToken(t, "meant-for-a-proxy"), &kvpb.GetRequest{Key: []byte("k")}); err != nil || got.Found {
			t.Errorf("a get with credentials of another kind: %v, %v", got, err)
		}

		c := redistest.Dial(t, h.Router.RedisAddr())
		for _, token := range []string{revoked, tenant, revoked} {
			c.Do("auth", token)
		}
		if got := c.Do("set", "k", "1") + c.Do("script", "flush"); got != "+OK\r\n+OK\r\n" || h.Get(t, "{__ns:shop__}0:k") != "1" {
			t.Errorf("after one login of three has succeeded: %q", got)
		}
	})
}
