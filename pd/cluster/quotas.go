package cluster

import (
	"slices"

	"github.com/miruvor/miruvor/pd/phrase"
)

// SetStorageQuotas records whether the access policy has a quota of storage.
func (v *View) SetStorageQuotas(exist bool) { v.hasStorageQuotas = exist }

// TooOldForStorageQuotas names the running processes whose release knows no quotas of storage. Such a router
// would ignore the quota. Such a placement driver could not read the access policy, and so could not lead.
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
