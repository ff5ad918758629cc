package cluster

import (
	"slices"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// SetStorageQuotas records whether the access policy has a quota of storage.
func (v *View) SetStorageQuotas(exist bool) { v.hasStorageQuotas = exist }

// TooOldForStorageQuotas names the running routers, which would ignore such a quota, and placement
// drivers, which could not read it and so could not lead.
func (v *View) TooOldForStorageQuotas() (names []string) {
	for _, d := range v.levels.drivers {
		if !d.KnowsStorageQuotas {
			names = append(names, d.Name)
		}
	}
	for _, r := range v.routers {
		if !r.GetKnowsStorageQuotas() {
			names = append(names, "router "+printable(r.GetGrpcAddr()))
		}
	}
	slices.Sort(names)
	return names
}

// findIgnoredQuotas reports the old processes that have started since a quota of storage was set.
func (v *View) findIgnoredQuotas() (all []Issue) {
	if !v.hasStorageQuotas {
		return nil
	}
	for _, name := range v.TooOldForStorageQuotas() {
		issue := issuef("%s is too old for the cluster's quotas of storage: such a router ignores them, and such a placement driver cannot lead", name).
			do("upgrade it, or remove those quotas with `miructl quota set --storage 0`")
		issue.Kind = pdpb.FindingQuotaIgnored
		all = append(all, issue)
	}
	return all
}
