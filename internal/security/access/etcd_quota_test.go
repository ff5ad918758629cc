package access_test

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestAQuotaThatAnEtcdCannotMeasureIsRefusedInAnyOrder(t *testing.T) {
	type edit = func(*pdpb.AccessPolicy)
	storage := func(p *pdpb.AccessPolicy) { p.Users[0].Quota = &pdpb.Quota{StorageBytes: 1 << 20} }
	keys := func(p *pdpb.AccessPolicy) { p.Users[0].Quota = &pdpb.Quota{Keys: 100} }
	rate := func(p *pdpb.AccessPolicy) { p.Users[0].Quota = &pdpb.Quota{RequestsPerSecond: 100} }
	inEtcd := func(p *pdpb.AccessPolicy) { p.Users[0].Namespace = "k8s" }
	inPlain := func(p *pdpb.AccessPolicy) { p.Users[0].Namespace = "shop" }
	token := func(p *pdpb.AccessPolicy) { p.Users[0].Tokens = []*pdpb.Secret{{Id: "t", Namespace: "k8s"}} }
	prefix := func(p *pdpb.AccessPolicy) { p.Users[0].Grants = []*pdpb.Grant{{Prefix: []byte("team/"), Write: true}} }
	role := func(p *pdpb.AccessPolicy) { p.Roles[0].Grants = []*pdpb.Grant{{Prefix: []byte("team/"), Write: true}} }
	reads := func(p *pdpb.AccessPolicy) { p.Users[0].Grants = []*pdpb.Grant{{Prefix: []byte("team/"), Read: true}} }
	all := func(p *pdpb.AccessPolicy) { p.Users[0].Roles = []string{access.RoleReadWrite} }
	noRole := func(p *pdpb.AccessPolicy) { p.Users[0].Roles = nil }
	for name, test := range map[string]struct {
		edits   []edit
		refused bool
	}{
		"the quota last":       {[]edit{inEtcd, prefix, storage}, true},
		"the grant last":       {[]edit{inEtcd, storage, prefix}, true},
		"a role's grant last":  {[]edit{inEtcd, storage, role}, true},
		"the namespace last":   {[]edit{prefix, storage, inEtcd}, true},
		"a token last":         {[]edit{prefix, storage, token}, true},
		"the loss of all keys": {[]edit{inEtcd, all, prefix, storage, noRole}, true},
		"a quota of keys":      {[]edit{inEtcd, all, keys}, true},
		"all keys":             {[]edit{inEtcd, all, prefix, storage}, false},
		"a reader":             {[]edit{inEtcd, reads, storage}, false},
		"a rate":               {[]edit{inEtcd, prefix, rate}, false},
		"no etcd":              {[]edit{inPlain, prefix, storage}, false},
	} {
		var stored *pdpb.AccessPolicy
		next := &pdpb.AccessPolicy{
			Namespaces: []*pdpb.Namespace{{Name: "k8s", Id: 1, Etcd: true}, {Name: "shop", Id: 2}},
			Users:      []*pdpb.User{{Name: "ann", Roles: []string{"team"}}}, Roles: []*pdpb.AccessRole{{Name: "team"}},
		}
		for _, change := range test.edits {
			stored = proto.CloneOf(next)
			change(next)
		}
		if err := access.ValidateEtcdQuotas(next, stored); (err != nil) != test.refused {
			t.Errorf("%s: got %v", name, err)
		}
		if err := access.ValidateEtcdQuotas(next, next); err != nil {
			t.Errorf("%s: a stored quota blocks other changes: %v", name, err)
		}
		if err := access.ValidateEtcdQuotas(next, &pdpb.AccessPolicy{}); err != nil {
			t.Errorf("%s: it cannot be restored: %v", name, err)
		}
	}
}
