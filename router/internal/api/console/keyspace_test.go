package console

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/api/etcd"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// withGrants makes both namespaces etcds, and lets guest read some keys of the root and of wiki.
func withGrants(t *testing.T) *pdpb.AccessPolicy {
	policy := withTenant(t)
	for _, n := range policy.Namespaces {
		n.Etcd = true
	}
	for _, u := range policy.Users {
		if u.Name == "guest" {
			u.Grants = []*pdpb.Grant{
				{Prefix: []byte("shop/"), Read: true},
				{Prefix: []byte("motd"), Exact: true, Read: true},
				{Prefix: []byte("log/"), Write: true},
				{Prefix: []byte("news"), Channel: true, Read: true},
				{Prefix: []byte("{__ns:wiki__}3:page/"), Read: true},
			}
		}
	}
	return policy
}

func TestThePageLearnsWhichKeysAUserMayRead(t *testing.T) {
	f := open(t, withGrants(t), Options{})
	for _, c := range []struct{ user, query, want string }{
		{"admin", "", `"" of [{ false} {shop true} {wiki true}]: true []`},
		{"admin", "namespace=wiki&database=3", `"wiki" of [{ false} {shop true} {wiki true}]: true []`},
		{"admin", "namespace=gone", `"gone" of [{ false} {shop true} {wiki true}]: false []`},
		{"monitor", "", `"" of [{ false}]: false []`},
		{"tenant", "", `"shop" of [{shop true}]: true []`},
		{"tenant", "namespace=wiki", `"wiki" of [{shop true}]: false []`},
		{"guest", "", `"" of [{ false} {wiki false}]: false [{motd true} {shop/ false}]`},
		{"guest", "database=3", `"" of [{ false} {wiki false}]: false [{motd true} {shop/ false}]`},
		{"guest", "namespace=wiki", `"wiki" of [{ false} {wiki false}]: false []`},
		{"guest", "namespace=wiki&database=3", `"wiki" of [{ false} {wiki false}]: false [{page/ false}]`},
	} {
		session := f.login(c.user)
		f.audited()
		view := get[keyspaceView](f, "keyspace?"+c.query, session)
		offers := []string{}
		for _, r := range view.Readable {
			offers = append(offers, fmt.Sprintf("{%s %v}", r.Prefix, r.Exact))
		}
		if got := fmt.Sprintf("%q of %v: %v %v", view.Namespace, view.Namespaces, view.MayReadAll, offers); got != c.want {
			t.Errorf("%s with %q gets %s, want %s", c.user, c.query, got, c.want)
		}
		if lines := f.audited(); len(lines) > 0 {
			t.Errorf("%s with %q is audited: %v", c.user, c.query, lines)
		}
	}
}

// BrowseRange returns one key, which is the name of the caller's namespace.
func (c *fakeCluster) BrowseRange(ctx context.Context, _, _ []byte, _ int) ([]etcd.Browsed, *kvpb.ErrorDetail) {
	c.note(ctx, "Browse", nil)
	n, _ := guard.From(ctx).Namespace()
	return []etcd.Browsed{{Key: []byte(n.Name)}}, nil
}

func (c *fakeCluster) BrowseKey(ctx context.Context, _ []byte) ([]etcd.Browsed, *kvpb.ErrorDetail) {
	return c.BrowseRange(ctx, nil, nil, 1)
}

func TestAUserCannotTakeItsGrantsIntoAnotherEtcd(t *testing.T) {
	f := open(t, withGrants(t), Options{})
	for _, c := range []struct {
		user, namespace string
		allowed         bool
	}{
		{"admin", "wiki", true},
		{"admin", "gone", false},
		{"tenant", "shop", true},
		{"tenant", "wiki", false},
		{"guest", "shop", false},
		{"guest", "wiki", false},
	} {
		w := f.do("GET", apiPath+"etcd?namespace="+c.namespace, "", f.login(c.user))
		calls := f.cluster.called()
		if !c.allowed {
			if w.Code != http.StatusForbidden || len(calls) > 0 {
				t.Errorf("%+v: status %d after the calls %v", c, w.Code, calls)
			}
			continue
		}
		if got := decoded[struct{ Records []etcdRecord }](t, w); string(got.Records[0].Key) != c.namespace {
			t.Errorf("%+v: the etcd of namespace %q was read", c, got.Records[0].Key)
		}
	}
}

func (c *fakeCluster) Dump(ctx context.Context, req *kvpb.DumpRequest) (*kvpb.DumpResponse, error) {
	c.note(ctx, "Dump", req)
	return &kvpb.DumpResponse{Piece: &kvpb.Piece{Type: kvpb.ValueType_VALUE_TYPE_SET, Last: true}}, nil
}

func TestACollectionMayHaveAKeyThatLooksLikeAPath(t *testing.T) {
	f := open(t, noUsers(), Options{})
	for _, key := range []string{".", "..", "/", "a//b/../c", "../scan", "%2F?#", "\xff\x00 +"} {
		w := f.do("GET", apiPath+"v1/collection?offset=7&key="+url.QueryEscape(key), "")
		calls := f.cluster.called()
		if w.Code != http.StatusOK || len(calls) != 1 {
			t.Fatalf("%q: status %d after the calls %v: %s", key, w.Code, calls, w.Body)
		}
		if got := calls[0].request.(*kvpb.DumpRequest); string(got.Key) != key || got.Offset != 7 {
			t.Errorf("%q: the request is %v", key, got)
		}
	}
}
