package access

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// DefaultEtcdStorage is the quota of storage of a new etcd. It is the default of etcd's --quota-backend-bytes.
const DefaultEtcdStorage = 2 << 30

// NewEtcdQuota returns the quota of an etcd that is created empty. A copy keeps the quota of its original, even if that has none.
func NewEtcdQuota() *pdpb.Quota { return &pdpb.Quota{StorageBytes: DefaultEtcdStorage} }

// ValidateEtcdQuotas refuses a change that leaves a user with a quota that its etcd cannot measure, whether the quota, a grant, a
// role or the namespace comes last. It accepts a user that had such a quota before, and a new one, which a backup may bring.
func ValidateEtcdQuotas(next, stored *pdpb.AccessPolicy) error {
	if !HasEtcd(next) {
		return nil
	}
	after, before := Compile(next), Compile(stored)
	for _, record := range next.Users {
		err := after.checkEtcdQuota(after.User(record.Name))
		if was := before.User(record.Name); err != nil && was != nil && before.checkEtcdQuota(was) == nil {
			return err
		}
	}
	return nil
}

// checkEtcdQuota relies on an etcd's records: they hold its history too, and are not ordered by the client's keys.
func (p *Policy) checkEtcdQuota(u *User) error {
	quota := u.record.Quota
	if quota.GetKeys() == 0 && quota.GetStorageBytes() == 0 {
		return nil
	}
	names := []string{u.record.Namespace}
	for _, token := range u.record.Tokens {
		names = append(names, token.Namespace)
	}
	i := slices.IndexFunc(names, func(name string) bool { return p.Namespace(name).GetEtcd() })
	writes := func(g *pdpb.Grant) bool { return !g.Channel }
	writesAll := func(g *pdpb.Grant) bool { return !g.Channel && coversAll(g) }
	switch {
	case i < 0 || !u.has(Write, writes):
		return nil
	case quota.Keys > 0:
		return fmt.Errorf("user %s cannot have a quota of keys, because it writes to the etcd %s, whose history would count as keys: "+
			"set its --keys to 0, and run miructl quota set --namespace %[2]s --storage SIZE", u.Name(), names[i])
	case !u.has(Write, writesAll):
		return fmt.Errorf("user %s cannot have a quota of storage, because it may write only some keys of the etcd %s, which is measured as a whole: "+
			"set its --storage to 0, and run miructl quota set --namespace %[2]s --storage SIZE", u.Name(), names[i])
	}
	return nil
}
