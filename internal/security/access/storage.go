package access

import "github.com/miruvor/miruvor/proto/pdpb"

// Older releases do not know storage quotas. These functions keep such a release from dropping a quota when it
// changes the policy.

// StorageQuotas returns the limits of storage that are set, by user. The limit of the whole cluster has the
// empty name.
func StorageQuotas(record *pdpb.AccessPolicy) map[string]uint64 {
	limits := map[string]uint64{}
	for _, u := range append([]*pdpb.User{{Quota: record.GetQuota()}}, record.GetUsers()...) {
		if limit := u.GetQuota().GetStorageBytes(); limit > 0 {
			limits[u.Name] = limit
		}
	}
	return limits
}

// KeepStorageQuotas copies storage limits from the stored policy into a new policy, wherever the new policy sets
// none.
func KeepStorageQuotas(next, stored *pdpb.AccessPolicy) {
	limits := StorageQuotas(stored)
	keep := func(name string, q *pdpb.Quota) *pdpb.Quota {
		if limits[name] == 0 || q.GetStorageBytes() > 0 {
			return q
		}
		if q == nil {
			q = &pdpb.Quota{}
		}
		q.StorageBytes = limits[name]
		return q
	}
	next.Quota = keep("", next.Quota)
	for _, u := range next.Users {
		u.Quota = keep(u.Name, u.Quota)
	}
}

// AddsStorageQuota reports whether a new policy sets a storage limit, for a user or for the cluster, where the stored
// policy has none.
func AddsStorageQuota(next, stored *pdpb.AccessPolicy) bool {
	before := StorageQuotas(stored)
	for name := range StorageQuotas(next) {
		if before[name] == 0 {
			return true
		}
	}
	return false
}
