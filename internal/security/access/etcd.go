package access

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// HasEtcd reports whether any namespace is an etcd.
func HasEtcd(record *pdpb.AccessPolicy) bool {
	return slices.ContainsFunc(record.GetNamespaces(), (*pdpb.Namespace).GetEtcd)
}

// CheckEtcd refuses the options that would break an etcd.
func CheckEtcd(n *pdpb.Namespace) error {
	switch {
	case !n.Etcd:
		return nil
	case n.Spread || n.Spreading != nil:
		return fmt.Errorf("namespace %s cannot be spread, because an etcd's revisions come from one shard: "+
			"to give it a shard of its own, run miructl namespace isolate %[1]s", n.Name)
	case Evicts(n.Quota):
		return fmt.Errorf("namespace %s cannot evict keys, because it is an etcd: give the keys leases instead", n.Name)
	case n.Quota.GetKeys() > 0:
		return fmt.Errorf("namespace %s cannot have a quota of keys, because an etcd's history would count as keys: use --storage", n.Name)
	}
	return nil
}

func describeEtcd(n *pdpb.Namespace) string {
	if !n.Etcd {
		return ""
	}
	return " etcd=true"
}

// ServesEtcd reports whether a namespace is an etcd that is neither being removed nor restored. Only then must it have its records.
func ServesEtcd(n *pdpb.Namespace) bool { return n.Etcd && !n.Removing && n.Restoring == 0 }
