package access_test

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestNoChangeOfThePolicyBreaksAnEtcd(t *testing.T) {
	policy := func() *pdpb.AccessPolicy {
		return &pdpb.AccessPolicy{Namespaces: []*pdpb.Namespace{{Name: "k8s", Id: 1, Etcd: true}}}
	}
	for want, change := range map[string]func(*pdpb.Namespace){
		"<nil>":         func(n *pdpb.Namespace) { n.Quota = &pdpb.Quota{StorageBytes: 1 << 30} },
		"quota of keys": func(n *pdpb.Namespace) { n.Quota = &pdpb.Quota{Keys: 5} },
		"cannot evict": func(n *pdpb.Namespace) {
			n.Quota = &pdpb.Quota{StorageBytes: 5, Eviction: pdpb.Eviction_EVICTION_ALLKEYS_LRU}
		},
		"cannot be spread":  func(n *pdpb.Namespace) { n.Spreading = &pdpb.Spreading{Stage: access.Copying} },
		"from one shard":    func(n *pdpb.Namespace) { n.Spread, n.Restoring = true, 1 },
		"only its creation": func(n *pdpb.Namespace) { n.Etcd = false },
	} {
		next := policy()
		change(next.Namespaces[0])
		if err := cmp.Or(access.ValidateChange(next, policy()), access.Validate(next)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
