package cluster

import (
	"slices"

	"github.com/miruvor/miruvor/pd/phrase"
)

// SetStorageQuotas records whether the access policy has any storage quota.
func (v *View) SetStorageQuotas(exist bool) { v.hasStorageQuotas = exist }

// TooOldForStorageQuotas names the running routers and drivers whose release does not support storage quotas. Such a
// router would ignore a quota. Such a driver could not read an access policy that has one, and so could not lead.
func (v *View) TooOldForStorageQuotas() (names []string) {
	for _, d := range v.levels.drivers {
		if !d.KnowsStorageQuotas {
			names = append(names, d.Name)
		}
	}
	for _, r := range v.routers {
		if !r.GetKnowsStorageQuotas() {
			names = append(names, "router "+phrase.Printable(r.GetGrpcAddr()))
		}
	}
	slices.Sort(names)
	return names
}
