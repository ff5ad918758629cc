package router_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/prototext"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	pd "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func selecting(ctx context.Context, namespace, database string) context.Context {
	if namespace != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, plainkeys.NamespaceHeader, namespace)
	}
	return metadata.AppendToOutgoingContext(ctx, plainkeys.DatabaseHeader, database)
}

func scannedKeys(t *testing.T, c *client.Client, r client.Range) (keys []string) {
	t.Helper()
	for record, err := range c.Scan(t.Context(), r) {
		if err != nil {
			t.Fatal(err)
		}
		keys = append(keys, string(record.Key))
	}
	return keys
}

// The tenant has no rights outside its namespace, so a key that is not translated is denied.
func TestEveryCallUsesPlainKeys(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, tenant, admin := openTenants(t)
		put := &kvpb.PutRequest{Key: []byte(ownKey), Value: []byte("1")}
		if _, err := h.KV.Put(withToken(t, admin), put); err != nil {
			t.Fatal(err)
		}
		cut, err := h.KV.CreateCut(withToken(t, admin), &kvpb.CreateCutRequest{HoldHistory: true})
		if err != nil {
			t.Fatal(err)
		}
		snapshot, err := h.KV.CreateSnapshot(selecting(withToken(t, tenant), "shop", "3"), &kvpb.CreateSnapshotRequest{})
		if err != nil {
			t.Fatal(err)
		}
		methods := kvpb.File_kvpb_kv_proto.Services().ByName("KV").Methods()
		for i := range methods.Len() {
			name := string(methods.Get(i).Name())
			token, wantDenied := tenant, !strings.Contains(borderCalls[name], "KEY") && name != "ReleaseSnapshot"
			if name == "CutChanges" || name == "StandbyWrite" || name == "SetGate" || name == "SetEtcd" { // they have keys, and not even an administrator may select
				token = admin
			}
			if _, err := h.KV.Put(withToken(t, admin), put); err != nil {
				t.Fatal(err)
			}
			text := strings.NewReplacer("KEY", "k", ownKey, "k", "CUT", fmt.Sprintf("%+q", cut.Token)).Replace(borderCalls[name])
			text = strings.Replace(text, "token: SNAPSHOT", "token: "+protoText(snapshot.Token), 1)
			got := firstPlainResponse(selecting(withToken(t, token), "shop", "3"), t, h, name, text)
			if strings.Contains(got, "PERMISSION_DENIED") != wantDenied || strings.Contains(got, `key:"{`) {
				t.Errorf("%s: %s", name, got)
			}
		}
	})
}

func TestTheCredentialsOfANamespaceAloneSelectIt(t *testing.T) {
	withAndWithoutAuthentication(t, func(t *testing.T, h *livetest.Fixture, tenant, admin string) {
		const plain, full = "k", "{__ns:shop__}0:k"
		c := h.Client(t, client.Options{Token: tenant})
		events, err := c.StartWatch(t.Context(), client.Watch{})
		if err != nil {
			t.Fatal(err)
		}
		for _, key := range []string{plain, full, plain} { // on one stream
			w, err := c.Put(t.Context(), []byte(key), nil, client.ReturnPrevious())
			if err != nil || (w.Previous != nil && string(w.Previous.Key) != key) {
				t.Errorf("%s: %+v, %v", key, w.Previous, err)
			}
			if got := scannedKeys(t, c, client.Range{Prefix: []byte(key)}); !slices.Equal(got, []string{key}) {
				t.Errorf("the prefix %s has %q", key, got)
			}
		}
		for e, err := range events {
			if err != nil || (e.Kind == client.EventPut && string(e.Key) != plain) {
				t.Errorf("the watch yields %q, %v", e.Key, err)
			}
			if e.Kind == client.EventPut {
				break
			}
		}
		stored := []string{full, shopPrefix + full}
		if got := scannedKeys(t, h.Client(t, client.Options{Token: admin}), client.Range{}); !slices.Equal(got, stored) {
			t.Errorf("the cluster has %q", got)
		}
		c = h.Client(t, client.Options{Token: tenant, FullKeys: true})
		if got := scannedKeys(t, c, client.Range{Prefix: []byte(shopPrefix)}); !slices.Equal(got, stored) {
			t.Errorf("with full keys, the tenant has %q", got)
		}
		if _, err = c.Put(t.Context(), []byte(plain), nil); !strings.Contains(fmt.Sprint(err), "begin its keys with "+shopPrefix) {
			t.Errorf("a plain key of a client with full keys: %v", err)
		}
		for _, ctx := range []context.Context{
			selecting(withFullKeys(withToken(t, tenant)), "shop", "0"), metadata.AppendToOutgoingContext(withToken(t, tenant), plainkeys.KeysHeader, "other"),
		} {
			if _, err := h.KV.Get(ctx, &kvpb.GetRequest{Key: []byte(full)}); livetest.ReasonOf(t, err) != kvpb.Reason_REASON_INVALID_ARGUMENT {
				t.Errorf("unclear metadata: %v", err)
			}
		}
	})
}

func firstPlainResponse(ctx context.Context, t *testing.T, h *livetest.Fixture, name, text string) string {
	t.Helper()
	return firstResponse(ctx, t, h, plainkeys.Service, name, text)
}

// firstResponse returns the response or the error of a call of KV or its alias as text without blanks.
func firstResponse(ctx context.Context, t *testing.T, h *livetest.Fixture, service, name, text string) string {
	t.Helper()
	newRequest, newResponse, _ := pd.Messages("/" + kvpb.KV_ServiceDesc.ServiceName + "/" + name)
	request, response := newRequest(), newResponse()
	if err := prototext.Unmarshal([]byte(text), request); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := h.Conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, "/"+service+"/"+name)
	if err != nil {
		t.Fatal(err)
	}
	stream.SendMsg(request)
	if name != "Watches" {
		stream.CloseSend()
	}
	if err := stream.RecvMsg(response); err != nil {
		if kvpb.DetailOf(err) == nil {
			t.Errorf("%s: %v", name, err)
		}
		response = kvpb.DetailOf(err)
	}
	return strings.ReplaceAll(prototext.Format(response), " ", "")
}

func TestEveryRouteUsesPlainKeys(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h, tenant, _ := openTenants(t)
		for route, example := range borderRoutes {
			method, _, _ := strings.Cut(route, " ")
			target := strings.ReplaceAll(example[0], "KEY", "k")
			if !strings.Contains(target, "?") {
				target += "?"
			}
			for selection, denied := range map[string]bool{"": false, "&namespace=wiki": true, "&namespace=shop&database=3": false, "&database=3": false} {
				url, body := "http://"+h.Router.HTTPAddr()+target+selection, strings.NewReader(strings.ReplaceAll(example[1], "KEY", "k"))
				request, _ := http.NewRequestWithContext(livetest.Within(t, time.Minute), method, url, body)
				request.Header.Set("Authorization", "Bearer "+tenant)
				response, err := nettest.HTTPClient().Do(request)
				if err != nil {
					t.Fatal(err)
				}
				var text []byte
				if route != "GET /v1/watch" || response.StatusCode != http.StatusOK {
					text, _ = io.ReadAll(response.Body)
				}
				response.Body.Close()
				if (response.StatusCode == http.StatusForbidden) != denied || (!denied && strings.Contains(string(text), "__ns:")) ||
					strings.Contains(string(text), "unknown parameter") || (denied && !strings.Contains(string(text), "belong to namespace shop")) {
					t.Errorf("%s with %q: %s %s", route, selection, response.Status, text)
				}
			}
		}
	})
}

func TestASelectionGrantsNothingAndRefusalsNamePlainKeys(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		root, rootSecret := access.NewToken("t")
		tenant, tenantSecret := access.NewToken("t")
		grants := []*pdpb.Grant{{Prefix: []byte("app/"), Read: true}}
		h := livetest.OpenWithPolicy(t, &pdpb.AccessPolicy{
			Enabled: true, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED, Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 1, Spread: true}},
			Users: []*pdpb.User{
				{Name: "root", Grants: grants, Tokens: []*pdpb.Secret{rootSecret}},
				{Name: "tenant", Namespace: "shop", Grants: grants, Tokens: []*pdpb.Secret{tenantSecret}},
			},
		})
		for _, c := range []struct{ token, namespace, key, refusal string }{
			{root, "", "app/k", ""},
			{root, "shop", "app/k", `needs read on key "app/k"`},
			{root, "none", "app/k", "namespace none does not exist"},
			{tenant, "shop", "app/k", ""},
			{tenant, "shop", "k", `needs read on key "k"`},
		} {
			_, err := h.KV.Get(selecting(withToken(t, c.token), c.namespace, "2"), &kvpb.GetRequest{Key: []byte(c.key)})
			if (err == nil) != (c.refusal == "") || !strings.Contains(fmt.Sprint(err), c.refusal) {
				t.Errorf("%q in %q: got %v, want %q", c.key, c.namespace, err, c.refusal)
			}
		}
		got := firstPlainResponse(selecting(withToken(t, tenant), "shop", "2"), t, h, "Scan", `start: "b"`)
		if !strings.Contains(got, `onallkeysfrom\"b\""`) {
			t.Errorf("a scan: %s", got)
		}
		if got := firstPlainResponse(withToken(t, root), t, h, "Get", `key: "app/k"`); !strings.Contains(got, "INVALID_ARGUMENT") {
			t.Errorf("without the metadata: %s", got)
		}
	})
}

func TestAUserOfANamespaceNeedsNoRoleForItsOwnKeysWhileAuthenticationIsOff(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		token, secret := access.NewToken("t")
		h := livetest.OpenWithPolicy(t, &pdpb.AccessPolicy{
			Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED, Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 1}},
			Users: []*pdpb.User{{Name: "tenant", Namespace: "shop", Tokens: []*pdpb.Secret{secret}}},
		})
		ctx := withFullKeys(withToken(t, token))
		if _, err := h.KV.Put(ctx, &kvpb.PutRequest{Key: []byte(otherLayoutKey)}); livetest.ReasonOf(t, err) != kvpb.Reason_REASON_PERMISSION_DENIED {
			t.Errorf("a key outside the namespace: %v", err)
		}
		if _, err := h.KV.Put(ctx, &kvpb.PutRequest{Key: []byte(ownKey), Value: []byte("v")}); err != nil {
			t.Errorf("a full key: %v", err)
		}
		if got := scannedKeys(t, h.Client(t, client.Options{Token: token, Database: 3}), client.Range{}); !slices.Equal(got, []string{"k"}) {
			t.Errorf("database 3 has %q", got)
		}
		if got := scannedKeys(t, h.Client(t, client.Options{}), client.Range{}); !slices.Equal(got, []string{ownKey}) {
			t.Errorf("the cluster has %q", got)
		}
	})
}

func TestWrongCredentialsDoNotSelectTheRootWhileAuthenticationIsOff(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		removed, _ := access.NewToken("t")
		root, secret := access.NewToken("t")
		for _, namespaces := range [][]*pdpb.Namespace{{{Name: "shop", Id: 1}}, nil} {
			h := livetest.OpenWithPolicy(t, &pdpb.AccessPolicy{
				Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED, Namespaces: namespaces,
				Users: []*pdpb.User{{Name: "root", Tokens: []*pdpb.Secret{secret}}},
			})
			get := &kvpb.GetRequest{Key: []byte("k")}
			if _, err := h.KV.Get(selecting(withToken(t, removed), "", "0"), get); livetest.ReasonOf(t, err) != kvpb.Reason_REASON_UNAUTHENTICATED {
				t.Errorf("a wrong token and a database: %v", err)
			}
			allowed := map[string]context.Context{
				"a right token and a database": selecting(withToken(t, root), "", "0"),
				"only a database":              selecting(t.Context(), "", "0"),
			}
			if namespaces != nil {
				allowed["a wrong token and a namespace"] = selecting(withToken(t, removed), "shop", "0")
			} else {
				allowed["only a wrong token"] = withToken(t, removed)
			}
			for name, ctx := range allowed {
				if _, err := h.KV.Get(ctx, get); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			}
		}
	})
}

func TestACompleteScanOfTheRootHasNoPageToken(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.OpenWithPolicy(t, &pdpb.AccessPolicy{Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED})
		h.Put(t, "a", "v")
		h.Put(t, "b", "v")
		for _, query := range []string{"", "&reverse", "&limit=3"} {
			if p := getPage(t, h, "/v1/scan?database=0"+query); len(p.Records) != 2 || p.Token != "" {
				t.Errorf("%q: %+v", query, p)
			}
		}
		if got := scannedKeys(t, h.Client(t, client.Options{PlainKeys: true}), client.Range{}); !slices.Equal(got, []string{"a", "b"}) {
			t.Errorf("by gRPC: %q", got)
		}
	})
}

func TestAWatchOfTheRootReadsNoKeyOfANamespace(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.OpenWithPolicy(t,
			&pdpb.AccessPolicy{Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED, Namespaces: []*pdpb.Namespace{{Name: "shop", Id: 1}}})
		large := strings.Repeat("v", 100_000) // a watch reads such a value with a get
		h.Put(t, ownKey, large)
		h.Put(t, "a", "v")
		h.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			page := r.GetScanPage()
			scanned := page != nil && keyspace.Range{Start: page.Start, End: page.End}.Contains([]byte(ownKey))
			if scanned || string(r.GetGet().GetKey()) == ownKey {
				t.Errorf("the router has sent %v", r)
			}
			return nil, false
		})
		ctx := selecting(t.Context(), "", "0")
		live := h.BeginWatch(ctx, t, &kvpb.WatchRequest{WithState: true})
		live.Want("a=v")
		live.AwaitToken()
		token := live.Token
		h.Put(t, ownKey, large)
		neighbour := "x" + ownKey // it has the same tag, so its change follows in the same shard
		h.Put(t, neighbour, "v")
		live.Want(neighbour + "=v")
		h.BeginWatch(ctx, t, &kvpb.WatchRequest{ResumeToken: token}).Want(neighbour + "=v")
	})
}

func TestOpenRangesStayInsideTheirDatabase(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.OpenWithPolicy(t, &pdpb.AccessPolicy{
			Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED, Namespaces: []*pdpb.Namespace{{Name: "one", Id: 1}, {Name: "many", Id: 2, Spread: true}},
		})
		keys := []string{"A", "B", "__e", "a", "b", "~"} // on all sides of the reserved prefixes
		var clients []*client.Client
		for _, o := range []client.Options{
			{PlainKeys: true}, {Database: 1}, {Database: 10}, {Namespace: "one"}, {Namespace: "one", Database: 1}, {Namespace: "many"},
		} {
			c := h.Client(t, o)
			clients = append(clients, c)
			for _, key := range keys {
				if _, err := c.Put(t.Context(), []byte(key), nil); err != nil {
					t.Fatal(err)
				}
			}
		}
		for i, c := range clients {
			for want, r := range map[string]client.Range{
				"A B __e a b ~": {}, "~ b a __e": {Reverse: true, Limit: 4}, "a b ~": {Start: []byte("a")}, "A B __e": {End: []byte("a")}, "__e": {Prefix: []byte("_")},
			} {
				if got := strings.Join(scannedKeys(t, c, r), " "); got != want {
					t.Errorf("client %d: got %q, want %q", i, got, want)
				}
			}
			if got := watchedState(t, c); !slices.Equal(got, keys) {
				t.Errorf("client %d watches %q", i, got)
			}
		}
		if got := pagedKeys(t, h, "database=0"); !slices.Equal(got, keys) {
			t.Errorf("page by page: %q", got)
		}
		all := h.Client(t, client.Options{})
		for i, c := range clients {
			deleted, err := c.DeleteFrom(t.Context(), []byte{0}, nil)
			if left := len(scannedKeys(t, all, client.Range{})); err != nil || int(deleted) != len(keys) || left != (len(clients)-i-1)*len(keys) {
				t.Fatalf("client %d has deleted %d keys, and left %d: %v", i, deleted, left, err)
			}
		}
	})
}

func watchedState(t *testing.T, c *client.Client) (keys []string) {
	for event, err := range c.Watch(livetest.Within(t, time.Minute), client.Watch{WithState: true}) {
		if err != nil {
			t.Fatal(err)
		}
		if event.Kind == client.EventReady {
			break
		}
		if event.Kind == client.EventPut {
			keys = append(keys, string(event.Key))
		}
	}
	return keys
}

// httpPage is a page of a scan or a piece of a collection.
type httpPage struct {
	Records  []struct{ Key string }
	Elements []json.RawMessage
	Token    string `json:"next_page_token"`
}

func getPage(t *testing.T, h *livetest.Fixture, path string) (p httpPage) {
	t.Helper()
	status, body := h.HTTP(t, "GET", path, "")
	if err := json.Unmarshal([]byte(body), &p); err != nil || status != http.StatusOK {
		t.Fatalf("%s: %d %s", path, status, body)
	}
	return p
}

func pagedKeys(t *testing.T, h *livetest.Fixture, selection string) (keys []string) {
	for token := ""; ; {
		p := getPage(t, h, "/v1/scan?limit=1&"+selection+"&page_token="+token)
		for _, r := range p.Records {
			keys = append(keys, r.Key)
		}
		if token = p.Token; token == "" {
			return keys
		}
	}
}
