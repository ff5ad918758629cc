package access

import "github.com/miruvor/miruvor/proto/pdpb"

// Clients of older releases do not know storage quotas, and so drop them when they rewrite the access policy. The
// functions in this file preserve those quotas.

// StorageQuotas maps user names to their storage limits, and omits users without a limit. The key "" holds the limit
// of the whole cluster.
func StorageQuotas(record *pdpb.AccessPolicy) map[string]uint64 {
	limits := map[string]uint64{}
	for _, u := range append([]*pdpb.User{{Quota: record.GetQuota()}}, record.GetUsers()...) {
		if limit := u.GetQuota().GetStorageBytes(); limit > 0 {
			limits[u.Name] = limit
		}
	}
	return limits
}

// KeepStorageQuotas repairs a new access policy from a release that is too old to know storage limits. Wherever the
// new policy lacks such a limit, KeepStorageQuotas copies it from the stored policy.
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

// AddsStorageQuota reports whether the policy "next" introduces a storage limit for a user or for the cluster. A
// change to a limit that the stored policy already has does not count.
func AddsStorageQuota(next, stored *pdpb.AccessPolicy) bool {
	before := StorageQuotas(stored)
	for name := range StorageQuotas(next) {
		if before[name] == 0 {
			return true
		}
	}
	return false
}
