package load

import (
	"net"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

func TestTheKeyOfAnEtcdIsSeenOnlyWithAGrantInItsNamespace(t *testing.T) {
	policy := &pdpb.AccessPolicy{
		Enabled: true, Keyspaces: pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED,
		Namespaces: []*pdpb.Namespace{{Name: "one", Id: 1, Etcd: true}, {Name: "two", Id: 2, Etcd: true}},
	}
	tokens := map[string]string{}
	for _, namespace := range []string{"", "one"} {
		token, secret := access.NewToken("t")
		tokens[namespace] = token
		policy.Users = append(policy.Users, &pdpb.User{
			Name: "user" + namespace, Namespace: namespace, Tokens: []*pdpb.Secret{secret}, Grants: []*pdpb.Grant{{Prefix: []byte("/pods/"), Read: true}},
		})
	}
	g := guard.Open()
	g.Enforce(policy)
	for namespace, want := range map[string][]string{"": nil, "one": {"one/pods/a"}} {
		caller := g.NewCaller(protocol.GRPC, &net.TCPAddr{})
		caller.Present(nil, "Bearer "+tokens[namespace])
		viewer, refusal := caller.View("test")
		if refusal != nil {
			t.Fatal(refusal)
		}
		var seen []string
		for _, name := range []keyName{nameOf("one", []byte("/pods/a")), nameOf("one", []byte("/secrets/a")), nameOf("two", []byte("/pods/a"))} {
			if name.isSeenBy(viewer) {
				seen = append(seen, name.etcd+string(name.kept()))
			}
		}
		if !slices.Equal(seen, want) {
			t.Errorf("the user of namespace %q sees %q, want %q", namespace, seen, want)
		}
	}
}
