package job

import (
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/admin/admintest"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// withEtcd makes shop an etcd, or leaves it.
func withEtcd(etcd bool) *pdpb.AccessPolicy {
	p := twoTenants()
	p.Namespaces[1].Etcd = etcd
	return p
}

func TestNoRestoreLeavesAnEtcdIncompleteOrMixed(t *testing.T) {
	shop := Scope{Namespace: "shop", ToNamespace: "shop"}
	for _, c := range []struct {
		saved, own, replace bool
		scope               Scope
		want                string
	}{
		{true, true, false, shop, "cannot be merged"},
		{true, false, true, shop, "only an etcd can replace"},
		{false, true, true, shop, "only an etcd can replace"},
		{false, true, false, Scope{ToNamespace: "shop"}, "only an etcd can replace"},
		{true, true, false, Scope{Namespace: "shop", ToNamespace: "copy", Prefix: "k"}, "with all its keys"},
		{true, true, true, shop, "consistent snapshot"},
		{true, true, false, Scope{Prefix: "{__ns:shop", ToPrefix: "{__ns:shop"}, "the backup has no key"},
	} {
		r, to := newRestore(t, withEtcd(c.saved), withEtcd(c.own))
		to.Driver.SetLevel(level.Etcd)
		r.Replace, r.Confirmed, r.Scope = c.replace, true, c.scope
		_, err := r.Run(t.Context())
		admintest.ExpectExit(t, err, exit.CodeNo, c.want)
		if keys := keysOf(t, to); len(keys) > 0 || to.Driver.Policy().Revision != 0 {
			t.Errorf("%s: it has written the keys of %v, or changed the policy", c.want, keys)
		}
	}
}

func TestARestoreOfEverythingReportsTheEtcdThatItLeavesOut(t *testing.T) {
	r, to := newRestore(t, withEtcd(true), withEtcd(true))
	_, err := r.Run(t.Context())
	admintest.ExpectExit(t, err, exit.CodeRefused, "needs feature level 15")

	to.Driver.SetLevel(level.Etcd)
	_, err = r.Run(t.Context())
	check(t, err)
	admintest.ExpectExit(t, r.CheckComplete(), exit.CodeIncomplete, "keys of namespace shop")
	expectCluster(t, to, "setting 7, keys [blog], namespaces [blog shop], users [ann@shop bob@blog]")
}
