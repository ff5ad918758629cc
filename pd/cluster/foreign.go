package cluster

import (
	"maps"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Contact records that a store or router has called a placement driver of a different cluster.
type Contact struct {
	Member string // such as "store at 10.0.0.1:7610"
	// Driver is the address of the other cluster's driver. It is empty if a member of the other cluster has called
	// this driver.
	Driver  string
	Cluster ident.ClusterID // the other cluster
}

// NoteForeignMember records a call from a store or router of another cluster. It
// reports whether the caller is new.
func (v *View) NoteForeignMember(member string, cluster ident.ClusterID, now time.Time) bool {
	return v.noteContact(Contact{Member: member, Cluster: cluster}, now)
}

// NoteForeignDrivers records the drivers of other clusters that a store or router has found among its --pd addresses.
// The list replaces that member's previous list.
func (v *View) NoteForeignDrivers(member string, drivers []*pdpb.ForeignDriver, now time.Time) {
	maps.DeleteFunc(v.contacts, func(c Contact, _ time.Time) bool { return c.Member == member && c.Driver != "" })
	for _, d := range drivers {
		v.noteContact(Contact{member, d.Addr, ident.ClusterID(d.Cluster)}, now)
	}
}

func (v *View) noteContact(c Contact, now time.Time) (added bool) {
	maps.DeleteFunc(v.contacts, func(_ Contact, at time.Time) bool { return v.contactExpired(at, now) })
	_, known := v.contacts[c]
	if !known && len(v.contacts) >= maxContacts || max(len(c.Member), len(c.Driver)) > maxContactText {
		return false
	}
	if v.contacts == nil {
		v.contacts = map[Contact]time.Time{}
	}
	v.contacts[c] = now
	return !known
}

// contactExpired reports whether a call to or from another cluster is too old to show. Nothing expires while this
// cluster has no shards: the driver may have lost its data, and that warning must stay even if the old cluster's
// stores have been stopped.
func (v *View) contactExpired(at, now time.Time) bool {
	return v.bootstrapped && now.Sub(at) > contactShown
}

// MayHaveLostData reports whether this cluster has no shards yet and members of
// another cluster expect their placement driver here.
func (v *View) MayHaveLostData() bool {
	if v.bootstrapped {
		return false
	}
	for c := range v.contacts {
		if c.Driver == "" {
			return true
		}
	}
	return false
}
