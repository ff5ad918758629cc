package cluster

import (
	"maps"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Contact records that a store or router has called a placement driver of a different cluster.
type Contact struct {
	Member string // the caller, such as "store at 10.0.0.1:7610"
	// Driver is the address of the foreign driver that was called, if the caller belongs to this cluster. It is empty
	// if a foreign caller has called this driver.
	Driver  string
	Cluster ident.ClusterID // the ID of the foreign cluster that made or received the call
}

// NoteForeignMember records a call from a store or router of another cluster. It
// reports whether the caller is new.
func (v *View) NoteForeignMember(member string, cluster ident.ClusterID, now time.Time) bool {
	return v.noteContact(Contact{Member: member, Cluster: cluster}, now)
}

// NoteForeignDrivers records which --pd addresses of a store or router lead to drivers of other clusters. "member" is
// the name of that store or router. Each call replaces the addresses recorded for this member.
func (v *View) NoteForeignDrivers(member string, drivers []*pdpb.ForeignDriver, now time.Time) {
	maps.DeleteFunc(v.contacts, func(c Contact, _ time.Time) bool { return c.Member == member && c.Driver != "" })
	for _, d := range drivers {
		v.noteContact(Contact{member, d.Addr, ident.ClusterID(d.Cluster)}, now)
	}
}

func (v *View) noteContact(c Contact, now time.Time) (added bool) {
	maps.DeleteFunc(v.contacts, func(_ Contact, at time.Time) bool { return v.contactExpired(at, now) })
	_, known := v.contacts[c]
	if (!known && len(v.contacts) >= maxContacts) || max(len(c.Member), len(c.Driver)) > maxContactText {
		return false
	}
	if v.contacts == nil {
		v.contacts = map[Contact]time.Time{}
	}
	v.contacts[c] = now
	return !known
}

// contactExpired reports whether a contact is too old to show in cluster health.
//
// Contacts never expire while this cluster has no shards. The driver may then have lost its data, and the callers may
// be its former stores. The warning about the lost data must stay visible even after the calls stop.
func (v *View) contactExpired(at, now time.Time) bool {
	return v.bootstrapped && now.Sub(at) > contactShown
}

// MayHaveLostData reports whether this driver seems to have lost its data and created a new cluster. The signs are
// that it has no shards yet, and that stores or routers with another cluster ID have called it.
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
