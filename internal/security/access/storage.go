package access

import "github.com/miruvor/miruvor/proto/pdpb"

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
